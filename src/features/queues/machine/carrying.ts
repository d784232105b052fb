/** How carrying changes the queues of a partition, and which of their jobs still keep the log. */
import type { Carried } from './carried.ts';
import type { Queue } from './queue.ts';
import type { CarryCommand } from './types.ts';

/** @returns the offsets that have lost their last record, ascending. Their jobs are removed, as by a trim. */
export function applyCarry(
  carried: Carried,
  queues: readonly Queue[],
  command: CarryCommand,
  { index: id, appendTimeMs: timeMs }: { readonly index: number; readonly appendTimeMs: number },
): readonly number[] {
  let freed: readonly number[];
  if (command.kind === 'uncarry') freed = [...carried.remove(command.parcel, command.before)];
  else {
    const { position, bytes, jobs } = command;
    const offsets = Float64Array.from(jobs, ({ offset }) => offset);
    const keyHashes = Float64Array.from(jobs, ({ keyHash }) => keyHash);
    if (jobs.length > 0) carried.add({ id, position, timeMs: Math.floor(timeMs), bytes, offsets, keyHashes });
    for (const queue of queues) for (const job of jobs) queue.noteRecord(job);
    freed = command.replaces.flatMap((parcel) => [...carried.remove(parcel, Number.POSITIVE_INFINITY)]);
  }
  const logStart = Math.max(carried.below, command.kind === 'carry' ? command.logStart : 0);
  const uncarried = freed.filter((offset) => !carried.has(offset));
  if (uncarried.some((offset) => queues.some(({ postponed }) => postponed.has(offset)))) carried.epoch = {};
  const lost = uncarried.filter((offset) => offset < logStart).sort((a, b) => a - b);
  for (const queue of queues) queue.loseRecords(lost);
  carried.trimmed(logStart);
  // Fills the cache of each table bit by bit. Otherwise the next trim would look up a million jobs in one tick.
  if (command.kind === 'carry') uncarriedOf(queues, carried, { from: 0, before: Number.POSITIVE_INFINITY, max: 1 });
  return lost;
}

/** The first offset that keeps the log although its job is not postponed, or Infinity. */
export function firstActiveOf(queue: Queue, carried: Carried): number {
  let first = queue.firstUndispatched;
  for (const offset of queue.open.keys()) {
    if (offset < first && offset >= carried.below && !carried.has(offset)) first = offset;
  }
  return first;
}

/** The first postponed jobs in [from, before) that keep the log for any queue, ascending. */
export function uncarriedOf(
  queues: readonly Queue[],
  carried: Carried,
  { from, before, max }: { readonly from: number; readonly before: number; readonly max: number },
): readonly number[] {
  const range = { first: Math.max(from, carried.below), last: before - 1 };
  const offsets = new Set(queues.flatMap(({ postponed }) => postponed.uncarried(carried, range, max)));
  return [...offsets].sort((a, b) => a - b).slice(0, max);
}
