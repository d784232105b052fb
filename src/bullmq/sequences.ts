/** Ranges of lists and sequences. */
import type { JobPageOptions, ListedJob, WithValue, WorkQueue } from '../client/index.ts';
import type { StoredJob } from './records.ts';

/** A queue has one partition, so a list waits for that partition during an election or an overload. */
export function listJobs(
  queue: WorkQueue<StoredJob, string>,
  page: JobPageOptions,
): AsyncIterable<WithValue<ListedJob, StoredJob>> {
  return queue.listJobs({ ...page, partial: false });
}

/** The items from `start` to `end`, both included. A negative index counts from the end. */
export function rangeOf<T>(items: readonly T[], start: number, end: number): T[] {
  return items.slice(start, Number(end) + 1 || undefined);
}

export async function collect<T>(items: AsyncIterable<T>): Promise<T[]> {
  const all: T[] = [];
  for await (const item of items) all.push(item);
  return all;
}
