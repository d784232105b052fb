/** The jobs of a queue in one partition, as operators see them. */

import {
  firstChars,
  type JobState,
  type JobWait,
  REASON_CHARS_MAX,
  TIME_MS_MAX,
  waitingReasonOf,
} from '../../../protocol/index.ts';
import type { InspectedJob, PartitionJob } from '../calls.ts';
import { decodeEntry, describes, encodeEntry, stateAfter } from '../history/entries.ts';
import { awaitedNames } from '../intents.ts';
import { ERROR_CHARS_MAX, type Queue } from '../machine/index.ts';

export interface JobsView {
  readonly queue: Queue;
  readonly tail: number;
  readonly nowMs: number;
  nameOf(worker: string): string | undefined;
}

/** Lists up to `max` jobs in a state, in order from an offset on. */
export function jobsOf(view: JobsView, state: JobState, from: number, max: number): readonly PartitionJob[] {
  const { queue, nowMs, tail } = view;
  const open = [...queue.open.keys()].filter((offset) => offset >= from && stateOf(view, offset) === state);
  const isWaiting = state === 'waiting';
  const others: Readonly<Record<JobState, () => Iterable<{ readonly offset: number }>>> = {
    running: () => [],
    dead: () => queue.dead.from(from),
    postponed: () => queue.postponed.within(nowMs + 1, Number.POSITIVE_INFINITY, from),
    waiting: () => queue.postponed.within(0, nowMs + 1, from),
  };
  const offsets = [
    ...open,
    ...firstOf(others[state](), max),
    ...(isWaiting ? firstOf(neverDispatched(queue, from, tail), max) : []),
  ];
  const sorted = offsets.sort((a, b) => a - b).slice(0, max);
  return sorted.map((offset) => describe(view, offset, state));
}

/** The first `max` offsets in [from, before) that are not settled. */
export function unsettledOffsets(queue: Queue, from: number, before: number, max: number): readonly number[] {
  const others = [queue.postponed.from(from), neverDispatched(queue, from, before)].flatMap((rows) =>
    firstOf(rows, max),
  );
  const offsets = [...queue.open.keys(), ...others].filter((offset) => from <= offset && offset < before);
  return offsets.sort((a, b) => a - b).slice(0, max);
}

function firstOf(rows: Iterable<{ readonly offset: number }>, max: number): readonly number[] {
  const offsets: number[] = [];
  for (const { offset } of rows) {
    if (offsets.length === max) break;
    offsets.push(offset);
  }
  return offsets;
}

function* neverDispatched(queue: Queue, from: number, tail: number): Generator<{ readonly offset: number }> {
  const { next, ahead } = queue;
  for (let offset = ahead.nextOutside(Math.max(from, next)); offset < tail; offset = ahead.nextOutside(offset + 1)) {
    yield { offset };
  }
}

/** @returns undefined if the job is settled or its record does not exist yet. */
export function stateOf({ queue, nowMs, tail }: JobsView, offset: number): JobState | undefined {
  const record = queue.find(offset);
  // A rejected job counts as dead even before its dead letter is written.
  if (queue.dead.has(offset) || record?.reason !== undefined) return 'dead';
  if (record === undefined) return queue.isDispatched(offset) || offset >= tail ? undefined : 'waiting';
  if (record.worker !== undefined) return 'running';
  return record.dueMs > nowMs ? 'postponed' : 'waiting';
}

export function describe({ queue, nameOf }: JobsView, offset: number, state: JobState): PartitionJob {
  const [record, row, note] = [queue.find(offset), queue.dead.get(offset), queue.notes.get(offset)];
  const { deliveries = 0, copy } = row ?? record ?? {};
  const worker = record?.worker === undefined ? undefined : nameOf(record.worker);
  const awaited = queue.waits.get(offset);
  const isUntilAnswered = awaited !== undefined && record?.dueMs === TIME_MS_MAX;
  return {
    offset,
    state,
    deliveries,
    copy,
    dueMs: state === 'postponed' && !isUntilAnswered ? record?.dueMs : undefined,
    deadSinceMs: row?.timeMs,
    error: marked(note?.error) || record?.reason || (awaited && firstChars(waitingReasonOf(awaited), REASON_CHARS_MAX)),
    worker: worker ?? (note?.worker || undefined),
  };
}

/** What the leader knows about a waiting job beyond the state of its queue. */
export type WorkerWait = Omit<Extract<JobWait, { kind: 'worker' }>, 'kind' | 'ahead'>;

/** Describes a job in any state, with what it waits for. @param offset Below the tail. */
export function inspect(view: JobsView, offset: number, waitOf: (offset: number) => WorkerWait): InspectedJob {
  const state = stateOf(view, offset);
  if (state === undefined) return describeFinished(view.queue, offset);
  const { queue } = view;
  const job = describe(view, offset, state);
  if (state === 'waiting')
    return { ...job, waitsFor: { kind: 'worker', ...waitOf(offset), ahead: newBelow(queue, offset) } };
  if (state !== 'postponed') return job;
  const names = awaitedNames(queue, offset);
  const { dueMs: untilMs } = job;
  return {
    ...job,
    waitsFor: names.length > 0 ? { kind: 'answer', names, untilMs } : { kind: 'time', untilMs: untilMs! },
  };
}

/** Describes a job that has left the queue, with its history if that is still pending. */
export function describeFinished({ outcomes }: Queue, offset: number): InspectedJob {
  const [state, row] = [outcomes.stateOf(offset), outcomes.pendingAt(offset)];
  const entry = row !== undefined && describes(row, state) ? decodeEntry(encodeEntry(row)) : undefined;
  return entry === undefined ? { offset, state, deliveries: 0 } : { offset, state: stateAfter(entry), ...entry };
}

/** How many records below an offset have never been dispatched. */
function newBelow({ next, ahead }: Queue, offset: number): number {
  const dispatched = ahead.runs.reduce(
    (sum, { first, last }) => sum + Math.max(0, Math.min(last + 1, offset) - first),
    0,
  );
  return Math.max(0, offset - next - dispatched);
}

/** How many jobs need another delivery and are due. They count as waiting, not as postponed. */
export function dueCountOf(queue: Queue, nowMs: number): number {
  let count = queue.postponed.countBefore(nowMs + 1);
  for (const { worker, reason, dueMs } of queue.open.values()) {
    if (worker === undefined && reason === undefined && dueMs <= nowMs) count += 1;
  }
  return count;
}

/** The state keeps only the start of an error, so one that fills its limit is taken to be cut. */
function marked(error: string | undefined): string | undefined {
  return error?.length === ERROR_CHARS_MAX ? `${error}…` : error;
}
