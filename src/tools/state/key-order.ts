/**
 * Keeps the order of a key when the exported state of its queue is from several moments. The pages of an export are
 * read one after the other, and a mirror may stop after it has stored only some items. A later job may then be open or
 * parked while an earlier one of its key is still undispatched, and the later one would run first. Such a job becomes
 * undispatched too. That loses nothing but its attempts, because the copy has its record.
 */
import type { ExportedJob, OffsetSpan } from '../../protocol/index.ts';
import { concurrently } from '../copy/concurrently.ts';
import type { ImportContext } from './feature-state.ts';
import { covers } from './packed-ranges.ts';
import type { ExportedQueue } from './queue-items.ts';

export async function inKeyOrder(
  { client, tails }: ImportContext,
  topic: string,
  queue: ExportedQueue,
): Promise<ExportedQueue> {
  if (queue.settings.order !== 'key') return queue;
  const partitions = new Map(queue.partitions);
  await concurrently(queue.partitions, async ([partition, given]) => {
    const { exact, jobs } = given;
    if (exact === undefined || partition >= tails.get(topic)!.length) return;
    // In a state from one moment, the parked jobs precede all undispatched records.
    const mayOvertake = (job: ExportedJob): boolean =>
      isInOrder(job) && (job.isParked === true || !covers(exact.dispatched, job.offset));
    const suspects = jobs.filter(mayOvertake);
    if (suspects.length === 0) return;
    const { earliest } = await client.topic(topic).tail(partition);
    const gap = firstGap(exact.dispatched, earliest);
    const ahead = new Set(suspects.map(({ offset }) => offset).filter((offset) => offset >= gap));
    const dispatched = without(exact.dispatched, ahead);
    const kept = jobs.filter(({ offset }) => !ahead.has(offset));
    partitions.set(partition, { ...given, exact: { ...exact, dispatched }, jobs: kept });
  });
  return { ...queue, partitions };
}

/** Redriven jobs, and those that wait with a delay or a priority, are outside the order of their key. */
function isInOrder({ state, letter, isDeferred }: ExportedJob): boolean {
  return state === 'open' && letter === undefined && isDeferred !== true;
}

/** The first offset from `from` on that the ascending ranges lack. */
function firstGap(ranges: readonly OffsetSpan[], from: number): number {
  return ranges.reduce((gap, { first, last }) => (first <= gap ? Math.max(gap, last + 1) : gap), from);
}

function without(ranges: readonly OffsetSpan[], offsets: ReadonlySet<number>): readonly OffsetSpan[] {
  const descending = [...offsets].sort((a, b) => b - a);
  const rest: OffsetSpan[] = [];
  for (let { first, last } of ranges) {
    while (descending.length > 0 && descending.at(-1)! <= last) {
      const offset = descending.pop()!;
      if (offset > first) rest.push({ first, last: offset - 1 });
      first = Math.max(first, offset + 1);
    }
    if (first <= last) rest.push({ first, last });
  }
  return rest;
}
