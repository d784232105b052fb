/**
 * The definition of a job's state. Lists, counts, drops, metrics and stalls all derive from this file.
 *
 * A job is `dead` once it is rejected, and `running` while it is leased. Any other unsettled job is `postponed` before
 * its due time, and `waiting` from then on.
 */
import type { JobState, QueuePartitionInfo } from '../../../protocol/index.ts';
import type { OpenRecord, Queue } from '../machine/index.ts';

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

export function tallyOf({ queue, nowMs, tail }: QueueMoment): JobTally {
  const { leased, rejected } = queue.counts;
  const free = queue.open.size - leased - rejected;
  let due = queue.postponed.countBefore(firstFutureMs(nowMs));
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
