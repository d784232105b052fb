/**
 * Checks the runs of one schedule (P24).
 *
 * - No run begins before its time, and the record of a run is appended once.
 * - Two handlers run at the same time only if one of them was stopped or told to stop. Their tokens grow.
 * - No handler begins a run that the schedule has listed as done.
 * - Missed runs are made up for as the policy says, also after a change of the options and after a run that failed.
 * - A run that has begun is repeated until it succeeds, or until the next one is due.
 * - Each request to run now adds at most one run, and does not move the scheduled ones.
 */
import type { ScheduledRun } from '../../../src/client/schedule/schedule.ts';
import type { SimClient } from '../clients/client-world.ts';
import { Violation } from '../invariants/view.ts';
import { isStopped } from '../queues/settling.ts';
import { MINUTE_MS } from '../workloads/skip-time.ts';
import type { FastClock } from './fast-clock.ts';
import type { Timetable } from './timetable.ts';

/** The time of a record's run is known in whole seconds. */
const ROUNDING_MS = 1_000;

export class RunOracle {
  readonly timetable: Timetable;
  readonly #clock: Pick<FastClock, 'nowMs'>;
  readonly #fail: (error: unknown) => void;
  /** Whether a run has succeeded, by its time. */
  readonly #runs = new Map<number, boolean>();
  /** The Raft group that has the record of a run, by the time of the run. */
  readonly #groups = new Map<number, number>();
  /** The runs that fail in every attempt. */
  readonly hopeless: Set<number> = new Set();
  readonly #running = new Map<ScheduledRun, SimClient>();
  #hasHopelessFailure = false;
  #token = 0;
  /** When the first call of schedule() resolved. */
  #definedMs: number | undefined;
  #listedMs = 0;
  #requests = 0;
  #phaseMs: number | undefined;

  constructor(timetable: Timetable, clock: Pick<FastClock, 'nowMs'>, fail: (error: unknown) => void) {
    this.timetable = timetable;
    this.#clock = clock;
    this.#fail = fail;
  }

  get runs(): number {
    return this.#runs.size;
  }

  get succeeded(): number {
    return [...this.#runs.values()].filter(Boolean).length;
  }

  /** The time of one scheduled run. It is known from the first request on. */
  get phaseMs(): number | undefined {
    return this.#phaseMs;
  }

  /** A request to run now is about to be sent. @param nextMs The next run, as it was listed just before. */
  requesting(nextMs: number): void {
    this.#phaseMs ??= nextMs;
    this.#requests += 1;
  }

  get isDefined(): boolean {
    return this.#definedMs !== undefined;
  }

  /** Another cluster takes over. It may repeat the runs after `listedMs`, and has tokens of its own. */
  rewind(listedMs: number): void {
    this.#listedMs = listedMs;
    this.#token = 0;
    this.#running.clear();
    for (const dueMs of this.#groups.keys()) if (dueMs > listedMs) this.#groups.delete(dueMs);
  }

  hasBegun(dueMs: number): boolean {
    return this.#runs.has(dueMs);
  }

  defined(atMs: number = this.#clock.nowMs()): void {
    this.#definedMs ??= atMs;
  }

  /** schedules() has shown this run as the last one. */
  listed(lastMs: number): void {
    this.#listedMs = Math.max(this.#listedMs, lastMs);
  }

  appended(dueMs: number, group: number): void {
    const first = this.#groups.get(dueMs);
    if (first !== undefined) this.#violated(dueMs, `has appended its record twice, in groups ${first} and ${group}`);
    this.#groups.set(dueMs, group);
    if (dueMs > this.#clock.nowMs()) this.#violated(dueMs, 'has appended its record early');
    this.#runs.set(dueMs, true);
    this.#checkExtraRuns(dueMs);
  }

  began(process: SimClient, run: ScheduledRun): void {
    const { dueMs, token } = run;
    if (dueMs > this.#clock.nowMs()) this.#violated(dueMs, 'begins early');
    if (dueMs <= this.#listedMs) this.#violated(dueMs, 'begins again after it was listed as done');
    if (token <= this.#token) this.#violated(dueMs, `has token ${token} after ${this.#token}`);
    for (const [{ signal }, other] of this.#running) {
      if (!signal.aborted && !isStopped(other)) this.#violated(dueMs, `begins while ${other.name} runs a handler`);
    }
    this.#token = token;
    this.#running.set(run, process);
    if (!this.#runs.has(dueMs)) this.#runs.set(dueMs, false);
    this.#checkExtraRuns(dueMs);
  }

  ended(run: ScheduledRun, hasSucceeded: boolean): void {
    this.#running.delete(run);
    if (hasSucceeded) this.#runs.set(run.dueMs, true);
    this.#hasHopelessFailure = this.hopeless.has(run.dueMs);
  }

  /** Whether the last attempt was one of a hopeless run, and has ended since the last call. */
  takeHopelessFailure(): boolean {
    const hasFailed = this.#hasHopelessFailure;
    this.#hasHopelessFailure = false;
    return hasFailed;
  }

  /**
   * The run that the schedule still owes, if any.
   * @param sinceMs A run at this time or later must not be missed.
   * @param nowMs For a schedule that has finished, the time of its last run.
   */
  owed(sinceMs: number = Number.POSITIVE_INFINITY, nowMs: number = this.#clock.nowMs()): string | undefined {
    const { name, periodMs, hasExtraRuns, missed, versions } = this.timetable;
    const what = `schedule ${name} ${JSON.stringify(versions)}`;
    if (this.#definedMs === undefined) return `${what} is not defined`;
    const times = [...this.#runs.keys(), this.#definedMs].sort((a, b) => a - b);
    const gap = times.findIndex((atMs, at) => (times[at + 1] ?? nowMs) - atMs > periodMs + ROUNDING_MS);
    if (missed === 'all' && gap >= 0) return `${what} has left out the run after ${timeOf(times[gap]!)}`;
    const lastMs = times.at(-1)!;
    const isBehind = missed !== 'none' && nowMs - lastMs > periodMs + ROUNDING_MS;
    if (isBehind || (sinceMs <= nowMs && lastMs < sinceMs - ROUNDING_MS)) {
      return `${what} has had no run since ${timeOf(lastMs)}, at ${timeOf(nowMs)}`;
    }
    const latestMs = Math.max(...this.#runs.keys());
    const isCurrent = !hasExtraRuns && this.#isScheduled(latestMs) && nowMs - latestMs < periodMs;
    if (!isCurrent || this.#runs.get(latestMs) === true || this.hopeless.has(latestMs)) return undefined;
    return `${what} has begun the run of ${timeOf(latestMs)}, and does not finish it`;
  }

  #isScheduled(dueMs: number): boolean {
    if (this.#phaseMs === undefined) return true;
    const { hasExtraRuns, periodMs } = this.timetable;
    const offsetMs = (Math.floor(dueMs / ROUNDING_MS) - Math.floor(this.#phaseMs / ROUNDING_MS)) * ROUNDING_MS;
    return offsetMs % (hasExtraRuns ? MINUTE_MS : periodMs) === 0;
  }

  #checkExtraRuns(dueMs: number): void {
    const extra = [...this.#runs.keys()].filter((atMs) => !this.#isScheduled(atMs)).length;
    if (extra > this.#requests) this.#violated(dueMs, `makes ${extra} unscheduled runs for ${this.#requests} requests`);
  }

  #violated(dueMs: number, what: string): void {
    this.#fail(new Violation(`the run of ${timeOf(dueMs)} of schedule ${this.timetable.name} ${what}`));
  }
}

function timeOf(ms: number): string {
  return new Date(ms).toISOString().slice(11, 19);
}
