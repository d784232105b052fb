/** The jobs of a queue in one partition, as people see them. */
import type { FoundJob } from '../../cluster/index.ts';
import { type JobState, TIME_MS_MAX, waitingReasonOf } from '../../protocol/index.ts';
import type { Queue } from './machine/index.ts';

export interface JobsView {
  readonly queue: Queue;
  readonly tail: number;
  readonly nowMs: number;
  nameOf(worker: string): string | undefined;
}

/** Jobs in a state from an offset on, in order, at most `max`. */
export function jobsOf(view: JobsView, state: JobState, from: number, max: number): readonly FoundJob[] {
  const { queue, nowMs, tail } = view;
  const open = [...queue.open.keys()].filter((offset) => offset >= from && stateOf(view, offset) === state);
  const isDue = state === 'waiting';
  const others: Readonly<Record<JobState, () => Iterable<{ readonly offset: number }>>> = {
    running: () => [],
    dead: () => queue.dead.from(from),
    postponed: () => queue.postponed.within(nowMs + 1, Number.POSITIVE_INFINITY, from),
    waiting: () => queue.postponed.within(0, nowMs + 1, from),
  };
  const offsets = [
    ...open,
    ...firstOf(others[state](), max),
    ...(isDue ? firstOf(neverGiven(queue, from, tail), max) : []),
  ];
  const sorted = offsets.sort((a, b) => a - b).slice(0, max);
  return sorted.map((offset) => describe(view, offset, state));
}

function firstOf(rows: Iterable<{ readonly offset: number }>, max: number): readonly number[] {
  const offsets: number[] = [];
  for (const { offset } of rows) {
    if (offsets.length === max) break;
    offsets.push(offset);
  }
  return offsets;
}

function* neverGiven(queue: Queue, from: number, tail: number): Generator<{ readonly offset: number }> {
  const { next, ahead } = queue;
  for (let offset = ahead.nextOutside(Math.max(from, next)); offset < tail; offset = ahead.nextOutside(offset + 1)) {
    yield { offset };
  }
}

/** Undefined: it is settled, or there is no such record yet. */
export function stateOf({ queue, nowMs, tail }: JobsView, offset: number): JobState | undefined {
  const record = queue.find(offset);
  // Also while it is on its way to the dead letters.
  if (queue.dead.has(offset) || record?.reason !== undefined) return 'dead';
  if (record === undefined) return queue.isDispatched(offset) || offset >= tail ? undefined : 'waiting';
  if (record.worker !== undefined) return 'running';
  return record.dueMs > nowMs ? 'postponed' : 'waiting';
}

export function describe({ queue, nameOf }: JobsView, offset: number, state: JobState): FoundJob {
  const [record, row, note] = [queue.find(offset), queue.dead.get(offset), queue.notes.get(offset)];
  const { deliveries = 0, copy } = row ?? record ?? {};
  const worker = record?.worker === undefined ? undefined : nameOf(record.worker);
  const awaited = queue.waits.get(offset);
  const isUntilAnswered = awaited !== undefined && record?.dueMs === TIME_MS_MAX;
  return {
    ...{ offset, state, deliveries, copy },
    dueMs: state === 'postponed' && !isUntilAnswered ? record?.dueMs : undefined,
    deadSinceMs: row?.timeMs,
    error: note?.error || record?.reason || (awaited && waitingReasonOf(awaited)),
    worker: worker ?? (note?.worker || undefined),
  };
}
