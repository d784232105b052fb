/**
 * The definition of a job's state and due time. Lists, counts, drops, ages, metrics and stalls derive from this file.
 *
 * A job is `dead` once it is rejected, and `running` while it is leased. Any other unsettled job is `postponed` before
 * its due time, and `waiting` from then on.
 *
 * A job is due at the end of its last delay: that of enqueue(), a retry, a postponement, a sleep or a wait. A redrive,
 * an answer or runJob() makes it due at once. Without any of these, it is due when it is appended. The state learns of
 * the first delay from MarkedJobs, which must therefore catch up before a caller asks.
 *
 * A job's age counts from its due time, except that a retry keeps the age that the job had.
 */

import { READY_TIMES_LEVEL } from '../../../../protocol/feature-level.ts';
import type { JobMark, JobState, QueuePartitionInfo } from '../../../../protocol/index.ts';
import type { OpenRecord, Queue } from '../../machine/index.ts';

/** A queue in one partition at one moment. */
export interface QueueMoment {
  readonly queue: Queue;
  readonly tail: number;
  readonly nowMs: number;
}

/** The counts in the form that nodes exchange. jobCountsOf() turns them into counts by state. */
export interface JobTally extends Pick<QueuePartitionInfo, 'lag' | 'held' | 'waiting' | 'leaving' | 'dead'> {
  /** How many of `waiting` are due. */
  readonly due: number;
}

/** @returns undefined if the job is settled or its record does not exist yet. */
export function stateOf({ queue, nowMs, tail }: QueueMoment, offset: number): JobState | undefined {
  if (queue.dead.has(offset)) return 'dead';
  const record = queue.find(offset);
  if (record !== undefined) return stateOfRecord(record, nowMs);
  return queue.isDispatched(offset) || offset >= tail ? undefined : 'waiting';
}

function stateOfRecord({ reason, worker, dueMs }: OpenRecord, nowMs: number): JobState {
  if (reason !== undefined) return 'dead';
  if (worker !== undefined) return 'running';
  return dueMs < firstFutureMs(nowMs) ? 'waiting' : 'postponed';
}

/** The earliest due time of a job that is still postponed. */
function firstFutureMs(nowMs: number): number {
  return Math.floor(nowMs) + 1;
}

/** The first `max` jobs in a state, from an offset on. */
export function offsetsIn(moment: QueueMoment, state: JobState, from: number, max: number): readonly number[] {
  const { queue, nowMs, tail } = moment;
  const open = [...queue.open.keys()].filter((offset) => offset >= from && stateOf(moment, offset) === state);
  const others: Readonly<Record<JobState, readonly Iterable<{ readonly offset: number }>[]>> = {
    running: [],
    dead: [queue.dead.from(from)],
    postponed: [queue.postponed.within(firstFutureMs(nowMs), Number.POSITIVE_INFINITY, from)],
    waiting: [queue.postponed.within(0, firstFutureMs(nowMs), from), neverDispatched(queue, from, tail)],
  };
  const offsets = [...open, ...others[state].flatMap((rows) => firstOf(rows, max))];
  return offsets.sort((a, b) => a - b).slice(0, max);
}

/** Returns a function that counts the jobs in a state below an offset, as offsetsIn() lists them. */
export function counterOf(moment: QueueMoment, state: JobState): (offset: number) => number {
  const { queue, nowMs, tail } = moment;
  const open = [...queue.open.keys()].filter((offset) => stateOf(moment, offset) === state);
  const countOthers = (offset: number): number => {
    if (state === 'running') return 0;
    if (state === 'dead') return queue.dead.countBelow(offset, Number.POSITIVE_INFINITY);
    const due = queue.postponed.countBelow(offset, firstFutureMs(nowMs));
    if (state === 'postponed') return queue.postponed.countBelow(offset, Number.POSITIVE_INFINITY) - due;
    return due + Math.max(0, offset - queue.next - queue.ahead.sizeBelow(offset));
  };
  return (offset) =>
    open.reduce((count, other) => (other < offset ? count + 1 : count), countOthers(Math.min(offset, tail)));
}

export function tallyOf({ queue, nowMs, tail }: QueueMoment): JobTally {
  const { leased, rejected } = queue.counts;
  const free = queue.open.size - leased - rejected;
  let due = queue.postponed.dueBefore(firstFutureMs(nowMs)).count;
  if (free > 0) for (const record of queue.open.values()) if (stateOfRecord(record, nowMs) === 'waiting') due += 1;
  return {
    held: leased,
    waiting: free + queue.postponed.size,
    leaving: rejected,
    dead: queue.dead.size,
    lag: Math.max(0, tail - queue.next - queue.ahead.size),
    due,
  };
}

/** Whether a job waits, runs, or will be retried. */
export function hasActiveJobs({ queue, nowMs, tail }: QueueMoment): boolean {
  const { count, firstDelivered } = queue.postponed.dueBefore(firstFutureMs(nowMs));
  return queue.next < tail || queue.open.size > 0 || count > 0 || firstDelivered < Infinity;
}

/** The due time that a record gives its job. */
export function dueTimeOfRecord(appendTimeMs: number, mark: JobMark | undefined): number {
  return Math.max(appendTimeMs, mark?.dueMs ?? 0);
}

/** What the state knows about the unsettled jobs that are due, running, rejected or to be retried. */
export interface DueJobs {
  /** Their earliest due time, or Infinity. */
  readonly sinceMs: number;
  /** The first one whose due time is only in its record, or Infinity. */
  readonly firstUndated: number;
}

/** @param from Undated jobs below this offset are ignored, because their records are gone. */
export function dueJobsOf({ queue, nowMs, tail }: QueueMoment, from: number): DueJobs {
  const rows = queue.postponed.dueBefore(firstFutureMs(nowMs));
  let { sinceMs } = rows;
  // Below this level, a retry cannot be told from a sleep after a failure.
  const firstRetry = queue.level < READY_TIMES_LEVEL ? rows.firstDelivered : Infinity;
  let firstUndated = Math.min(
    ...[rows.firstUndated, firstRetry, queue.next].filter((offset) => from <= offset && offset < tail),
  );
  for (const [offset, record] of queue.open) {
    const dueMs = storedDueTimeOf(record);
    if (dueMs === undefined && offset >= from) firstUndated = Math.min(firstUndated, offset);
    if (dueMs !== undefined && dueMs < firstFutureMs(nowMs)) sinceMs = Math.min(sinceMs, dueMs);
  }
  return { sinceMs, firstUndated };
}

/** Whether a job is unsettled, and its due time is only in its record. */
export function isUndated(queue: Queue, offset: number): boolean {
  const record = queue.find(offset);
  return record === undefined ? !queue.isDispatched(offset) : storedDueTimeOf(record) === undefined;
}

function storedDueTimeOf({ dueMs, readyMs }: OpenRecord): number | undefined {
  return (readyMs ?? dueMs) || undefined;
}

export function firstOf(rows: Iterable<{ readonly offset: number }>, max: number): readonly number[] {
  const offsets: number[] = [];
  for (const { offset } of rows) {
    if (offsets.length === max) break;
    offsets.push(offset);
  }
  return offsets;
}

export function* neverDispatched(queue: Queue, from: number, tail: number): Generator<{ readonly offset: number }> {
  const { next, ahead } = queue;
  for (let offset = ahead.nextOutside(Math.max(from, next)); offset < tail; offset = ahead.nextOutside(offset + 1)) {
    yield { offset };
  }
}
