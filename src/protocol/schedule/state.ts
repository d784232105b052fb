/**
 * The stored state of a schedule and its transitions, as pure functions. A run is identified by its due time:
 *
 *     pending --time--> due --begin--> begun --success--> done
 *                        |              |  ^ |
 *                        v              |  '-' failure, or death of the process: another attempt
 *                     skipped           '--> abandoned
 *
 * Done, skipped and abandoned runs are settled. Runs are settled in order, so one cursor stands for all of them, and
 * only the first unsettled run can be begun. An extra run that an operator requests is an owed run: it precedes the
 * next scheduled one, and leaves the cursor where it is.
 *
 * A stored state may come from a process of 0.3.0, which kept the fields that it did not know when it moved the cursor.
 * So each of those fields carries what is needed to tell that it is outdated.
 */
import { runAfter, runUntil, type Series, type Times } from './times.ts';

export interface ScheduleState extends Times {
  /** The producer id of its records. It changes when the schedule is created again, or gets a shared id. */
  readonly id: string;
  /** The cursor: under the current times, the first unsettled run is the first one after it. */
  readonly afterMs: number;
  /** The number of runs that are done. */
  readonly runs: number;
  /** The due time of the last run that is done. */
  readonly lastMs?: number | undefined;
  /** The number of runs that began and were given up. */
  readonly abandoned?: number | undefined;
  /** Why the last attempt failed. The next success clears it. */
  readonly failure?: string | undefined;
  /** The whole error of the last failed attempt. It is outdated once `runs` has changed. */
  readonly lastError?: { readonly atMs: number; readonly runs: number; readonly error: unknown } | undefined;
  /** A request to run now that no process has accepted yet. Any run that is done in the meantime fulfills it. */
  readonly request?: { readonly atMs: number; readonly runs: number } | undefined;
  /** When a process last worked on a run. */
  readonly activeMs?: number | undefined;
  /** The due time of the begun run, despite the name. */
  readonly failedMs?: number | undefined;
  /** When a run failed for the first time. It is outdated if that run is settled. */
  readonly firstFailure?: { readonly dueMs: number; readonly atMs: number } | undefined;
  readonly target?: Target | undefined;
  /** Runs of earlier times that were unsettled when the times changed, and a requested run, oldest first. */
  readonly owed?: readonly Period[] | undefined;
}

/** The partition that gets the record of a run. It is stored before the first append. */
export interface Target {
  readonly dueMs: number;
  /** A mirror copies the state into another cluster, where the topic id means nothing. */
  readonly clusterId: string | undefined;
  readonly topic: string;
  readonly topicId: number;
  readonly partition: number;
}

/** The runs of a series up to and including `untilMs`. */
export interface Period extends Series {
  readonly untilMs: number;
}

export interface Step {
  /**
   * 'skip': all runs up to `dueMs` were missed, and none is made up for.
   * 'accept': the run at `dueMs` fulfills the request to run now.
   */
  readonly kind: 'wait' | 'run' | 'skip' | 'accept';
  readonly dueMs: number;
}

/** A process that starts this long after a run was due has not missed it. */
const GRACE_MS = 60_000;
export const OWED_PERIODS_MAX = 8;

/** The due time of the first unsettled run. */
export function nextDueMs(state: ScheduleState): number {
  return runAfter(periodsOf(state)[0]!);
}

/** What a process is to do now. @param joinedMs When the process called schedule(). */
export function nextStep(state: ScheduleState, nowMs: number, joinedMs: number): Step {
  const firstMs = nextDueMs(state);
  const isRequested = requestedMsOf(state) !== undefined;
  if (firstMs > nowMs) return isRequested ? extraStep(state, nowMs, firstMs) : { kind: 'wait', dueMs: firstMs };
  const dueMs = state.missed === 'all' ? firstMs : latestDueMs(state, nowMs)!;
  if (isRequested) return { kind: 'accept', dueMs };
  // The clock may have been set back since the process joined.
  const isMissed = state.failedMs !== dueMs && Math.min(joinedMs, nowMs) - dueMs > GRACE_MS;
  return { kind: state.missed === 'none' && isMissed ? 'skip' : 'run', dueMs };
}

/** An extra run needs a second of its own, which is the epoch of its record. Otherwise the next run replaces it. */
function extraStep(state: ScheduleState, nowMs: number, nextMs: number): Step {
  const secondAfter = (ms: number): number => (Math.floor(ms / 1_000) + 1) * 1_000;
  const dueMs = Math.max(nowMs, secondAfter(Math.max(state.afterMs, state.lastMs ?? 0)));
  // A process whose clock is ahead may have begun the next run.
  if (secondAfter(dueMs) > nextMs || isBegun(state)) return { kind: 'wait', dueMs: nextMs };
  return { kind: dueMs > nowMs ? 'wait' : 'accept', dueMs };
}

export function isSettled(state: ScheduleState, dueMs: number): boolean {
  return dueMs < nextDueMs(state);
}

/** @param nextMs The result of nextDueMs(), if the caller has it. */
export function isBegun(state: ScheduleState, nextMs?: number): boolean {
  return state.failedMs !== undefined && state.failedMs >= (nextMs ?? nextDueMs(state));
}

/** When a run was requested, if that request is still open. */
export function requestedMsOf({ request, runs }: ScheduleState): number | undefined {
  return request?.runs === runs ? request.atMs : undefined;
}

export function requested(state: ScheduleState, nowMs: number): ScheduleState {
  return requestedMsOf(state) === undefined ? { ...state, request: { atMs: nowMs, runs: state.runs } } : state;
}

/** Begins the run that fulfills the request. If that precedes the next scheduled run, it is an extra one. */
export function accepted(state: ScheduleState, dueMs: number): ScheduleState {
  const extra = { everyMs: 1_000, timeZone: 'UTC', afterMs: dueMs - 1_000, untilMs: dueMs };
  return begun({ ...state, request: undefined, ...(dueMs < nextDueMs(state) && { owed: [extra] }) }, dueMs);
}

/** New times apply from now on. Runs that are already due under the old ones stay owed. */
export function redefined(state: ScheduleState, times: Times, nowMs: number): ScheduleState {
  const { cron, everyMs, timeZone } = state;
  if (cron === times.cron && everyMs === times.everyMs && timeZone === times.timeZone) return { ...state, ...times };
  // A process whose clock is ahead may have settled or begun a later run.
  const untilMs = Math.max(nowMs, state.afterMs, state.lastMs ?? 0, state.failedMs ?? 0);
  const owed = withRuns([...owedOf(state), { cron, everyMs, timeZone, afterMs: state.afterMs, untilMs }]);
  return { ...state, ...times, afterMs: untilMs, owed: owed?.slice(-OWED_PERIODS_MAX) };
}

/** Begins an unsettled run, which settles all runs before it. */
export function begun(state: ScheduleState, dueMs: number): ScheduleState {
  if (state.failedMs === dueMs) return state;
  const previousMs = latestDueMs(state, dueMs - 1);
  const before = previousMs === undefined ? state : settledUntil(state, previousMs);
  return { ...before, failedMs: dueMs };
}

export function done(state: ScheduleState, dueMs: number): ScheduleState {
  const settled = settledUntil({ ...state, failedMs: undefined }, dueMs);
  return {
    ...settled,
    runs: state.runs + 1,
    lastMs: dueMs,
    failure: undefined,
    lastError: undefined,
    request: undefined,
  };
}

/**
 * Counts a failed attempt against a run. With `missed: 'all'` no later run supersedes it, so it is abandoned here: when
 * it still fails at the next scheduled time, and `abandonAfterMs` after its first failure.
 */
export function charged(state: ScheduleState, dueMs: number, nowMs: number, abandonAfterMs: number): ScheduleState {
  if (state.missed !== 'all') return state;
  if (state.firstFailure?.dueMs !== dueMs) return { ...state, firstFailure: { dueMs, atMs: nowMs } };
  const { atMs } = state.firstFailure;
  return Math.max(runAfter(state, atMs), atMs + abandonAfterMs) <= nowMs ? settledUntil(state, dueMs) : state;
}

/** Moves the cursor to a run. A begun run that it passes is abandoned, and the others are skipped. */
export function settledUntil(state: ScheduleState, dueMs: number): ScheduleState {
  const { failedMs } = state;
  const isAbandoning = failedMs !== undefined && failedMs <= dueMs && !isSettled(state, failedMs);
  return {
    ...state,
    afterMs: cursorAfter(state, dueMs),
    owed: withRuns(owedOf(state).map((period) => ({ ...period, afterMs: cursorAfter(period, dueMs) }))),
    abandoned: isAbandoning ? (state.abandoned ?? 0) + 1 : state.abandoned,
    failedMs: undefined,
    firstFailure: undefined,
    target: undefined,
  };
}

/** Settles all runs that are due at a time, without attempting them. */
export function skippedUntil(state: ScheduleState, atMs: number): ScheduleState {
  const dueMs = latestDueMs(state, atMs);
  return dueMs === undefined ? state : settledUntil(state, dueMs);
}

/** Turns the due runs of the current times into owed ones, which advanced() does not skip. */
export function withDueOwed(state: ScheduleState, nowMs: number): ScheduleState {
  const { cron, everyMs, timeZone, afterMs, failedMs = 0 } = state;
  const untilMs = runUntil(state, Math.max(nowMs, failedMs));
  if (untilMs === undefined) return state;
  const owed = [...owedOf(state), { cron, everyMs, timeZone, afterMs, untilMs }];
  return { ...state, afterMs: untilMs, owed: owed.slice(-OWED_PERIODS_MAX) };
}

/** Skips the due runs of the current times. Owed runs stay. */
export function advanced(state: ScheduleState, nowMs: number): ScheduleState {
  return { ...state, afterMs: runUntil(state, nowMs) ?? state.afterMs };
}

/** An interval counts from its cursor, so a run that precedes the series, such as an extra one, must not move it. */
function cursorAfter(series: Series, dueMs: number): number {
  return dueMs < runAfter(series) ? series.afterMs : dueMs;
}

function latestDueMs(state: ScheduleState, atMs: number): number | undefined {
  const lastRuns = periodsOf(state).map((period) => runUntil(period, Math.min(atMs, period.untilMs)));
  return lastRuns.filter((dueMs) => dueMs !== undefined).at(-1);
}

/** All unsettled runs, in order. */
function periodsOf(state: ScheduleState): readonly Period[] {
  return [...owedOf(state), { ...state, untilMs: Number.POSITIVE_INFINITY }];
}

/** A stored state may list owed runs before its last done run. They count as skipped. */
function owedOf({ owed = [], lastMs = 0 }: ScheduleState): readonly Period[] {
  return owed.filter(({ untilMs }) => untilMs > lastMs);
}

function withRuns(periods: readonly Period[]): readonly Period[] | undefined {
  const left = periods.filter((period) => runAfter(period) <= period.untilMs);
  return left.length === 0 ? undefined : left;
}
