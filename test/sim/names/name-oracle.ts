/** Checks P27 and P30 to P32 by the committed records of a topic, and by what its producers and workers see. */

import type { Job } from '../../../src/client/queue/job.ts';
import type { Enqueued } from '../../../src/client/topic/enqueue.ts';
import { storedOptionsOf } from '../options/log-follower.ts';
import type { Committed } from '../regions/committed-records.ts';

/** After a skip of time, the cluster clock of a node lags until its peers have reported their new time. */
export interface ClusterClocks {
  /** Whether a clock has jumped, so that due times say nothing about the true time. */
  hasJumped(): boolean;
  /** The latest time that a leader of the topic has read. */
  leaderMs(): number;
  /** Whether a node has read `timeMs` from its clock since the true time `sinceMs`. */
  wasRead(timeMs: number, sinceMs: number): boolean;
}

export interface NameWorld {
  nowMs(): number;
  /** Absent if every node has the true time. */
  readonly clocks?: ClusterClocks;
  /** The committed records, in order within each partition. */
  records(): readonly Committed[];
  report(kind: string, text: string): void;
  /** See Journal.note(). */
  note(forget: () => void): void;
}

/** A delay that outlasts the run. */
export const FAR_MS: number = 80 * 86_400_000;
/** The value of the records that have a name as their key, but are no named jobs. */
export const ORDINARY = 'ordinary';

type Place = Pick<Committed, 'partition' | 'offset' | 'value'>;

export class NameOracle {
  readonly #world: NameWorld;
  readonly #topic: string;
  /** The call that sent each job, by the job's value. */
  readonly #calls = new Map<string, { readonly beganMs: number; readonly afterMs: number }>();
  readonly #far = new Set<string>();
  /** When each job last started, and when its drop was acknowledged, by keyOf(). */
  readonly #startedMs = new Map<string, number>();
  readonly #droppedMs = new Map<string, number>();
  readonly #done = new Set<string>();
  /** The names that a request has tried to drop. It may arrive at any time. */
  readonly #mayBeDropped = new Set<string | undefined>();
  readonly #running = new Set<() => boolean>();

  constructor(world: NameWorld, topic: string) {
    this.#world = world;
    this.#topic = topic;
  }

  /** Returns the value for a job that is about to be sent. */
  begin(afterMs: number): string {
    const value = `notice ${this.#calls.size}`;
    this.#calls.set(value, { beganMs: Math.floor(this.#world.nowMs()), afterMs });
    if (afterMs === FAR_MS) this.#far.add(value);
    return value;
  }

  /** Checks an acknowledged append of a marked record. */
  appended(name: string, value: string): void {
    const own = this.#jobsOf(name).filter((job) => job.value === value);
    if (own.length !== 1) this.#world.report('wrong-count', `${value} of ${name} has the records [${own.map(keyOf)}]`);
  }

  /** Checks the answer for a name that no call replaces. */
  enqueued(name: string, value: string, { id, isNew }: Enqueued): void {
    const jobs = this.#jobsOf(name);
    const [job] = jobs;
    if (jobs.length > 1) this.#world.report('duplicate', `${name} has ${jobs.map(keyOf)}`);
    else if (job === undefined || !hasId(job, id) || (isNew && job.value !== value))
      this.#world.report('wrong-id', `${value} of ${name} got the id ${id}`);
  }

  /** Checks that a lookup finds no job that was replaced before it began. */
  async find(name: string, lookUp: () => Promise<string | undefined>): Promise<void> {
    const { length: before } = this.#jobsOf(name);
    const id = await lookUp();
    const allowed = this.#jobsOf(name).slice(Math.max(0, before - 1));
    if (id === undefined ? before === 0 : allowed.some((job) => hasId(job, id))) return;
    this.#world.report('stale-name', `${name} was found as ${id}, and is one of ${allowed.map(keyOf)}`);
  }

  async drop(name: string, request: () => Promise<unknown>): Promise<void> {
    const jobs = this.#jobsOf(name).map(keyOf);
    this.#mayBeDropped.add(name);
    await request();
    for (const job of jobs.filter((one) => !this.#droppedMs.has(one))) {
      this.#droppedMs.set(job, this.#world.nowMs());
      this.#world.note(() => this.#droppedMs.delete(job));
    }
  }

  /** @param workerSinceMs When the worker was created. */
  started(job: Job<string, string>, workerSinceMs: number): void {
    const { nowMs, clocks, report } = this.#world;
    const key = keyOf(job);
    const { beganMs, afterMs } = this.#calls.get(job.value)!;
    const dueMs = afterMs === 0 ? 0 : this.#dueMsOf(job, beganMs, afterMs);
    const hasJumped = clocks?.hasJumped() === true;
    const leaderMs = clocks?.leaderMs() ?? nowMs();
    const earlyMs = dueMs - (hasJumped ? leaderMs : Math.min(nowMs(), leaderMs));
    if (earlyMs > 0) report('early-job', `${key} starts ${earlyMs} ms early`);
    // This delivery cannot have been dispatched earlier.
    const sinceMs = Math.max(beganMs, hasJumped ? 0 : dueMs, workerSinceMs, this.#startedMs.get(key) ?? 0);
    this.#startedMs.set(key, nowMs());
    const successor = this.#successorOf(job);
    if (successor !== undefined && successor.atMs < sinceMs)
      report('replaced-job', `${key} starts after ${keyOf(successor)}`);
    if ((this.#droppedMs.get(key) ?? sinceMs) < sinceMs) report('dropped-job', `${key} starts after its drop`);
  }

  /** Counts a handler toward the limit until the returned function is called. */
  running(isRunning: () => boolean, limit: number): () => void {
    this.#running.add(isRunning);
    const { length } = [...this.#running].filter((each) => each());
    if (length > limit) this.#world.report('over-limit', `${length} jobs run with a concurrency of ${limit}`);
    return () => this.#running.delete(isRunning);
  }

  completed({ value }: Place): void {
    this.#done.add(value);
  }

  /** Describes a job that has yet to run. */
  remaining(): string | undefined {
    const job = this.#current().find(
      ({ key, value }) => !this.#done.has(value) && !this.#far.has(value) && !this.#mayBeDropped.has(key),
    );
    return job && `${keyOf(job)} is the last job of ${job.key}, and has not run`;
  }

  /** Compares the unfinished jobs of a drained queue with those that are not due yet. */
  problemIn(ids: readonly string[]): string | undefined {
    const far = this.#current().filter((job) => this.#far.has(job.value) && !this.#droppedMs.has(keyOf(job)));
    // In an ordered queue, an ordinary record may wait behind such a job.
    const behind = this.#world
      .records()
      .filter(
        ({ key, offset, value }) => value === ORDINARY && far.some((job) => job.key === key && job.offset < offset),
      );
    const extra = ids.find((id) => ![...far, ...behind].some((job) => hasId(job, id)));
    if (extra !== undefined) return `job ${extra} is still in its queue`;
    const lost = far.find((job) => !this.#mayBeDropped.has(job.key) && !ids.some((id) => hasId(job, id)));
    return lost && `${keyOf(lost)} no longer waits`;
  }

  /** The stored due time counts only if it is `afterMs` after a time that a node has read since the call began. */
  #dueMsOf(job: Place, beganMs: number, afterMs: number): number {
    const record = this.#world.records().find((other) => keyOf(other) === keyOf(job));
    const { dueMs = 0 } = (record && storedOptionsOf(record, this.#topic)) ?? {};
    return this.#world.clocks?.wasRead(dueMs - afterMs, beganMs) === true ? dueMs : beganMs + afterMs;
  }

  #current(): readonly Committed[] {
    const jobs = this.#world.records().filter(({ value }) => value !== ORDINARY);
    return [...new Map(jobs.map((job) => [job.key, job])).values()];
  }

  #jobsOf(name: string | undefined): readonly Committed[] {
    return this.#world.records().filter(({ key, value }) => key === name && value !== ORDINARY);
  }

  #successorOf(job: Job<string, string>): Committed | undefined {
    return this.#jobsOf(job.key).find(({ offset }) => offset > job.offset);
  }
}

/** An offset can be used again after a promotion, and an outbox record can arrive again. */
function keyOf({ partition, offset, value }: Place): string {
  return `${value} at ${partition}/${offset}`;
}

function hasId({ partition, offset }: Place, id: string): boolean {
  return id.endsWith(`-${partition}-${offset}`);
}
