/** Ranges of lists, and requests for many items. */

export const REQUESTS_AT_ONCE = 64;

/** The items from `start` to `end`, both included. A negative index counts from the end. */
export function rangeOf<T>(items: readonly T[], start: number, end: number): T[] {
  return items.slice(start, end === -1 ? undefined : end + 1);
}

export async function collect<T>(items: AsyncIterable<T>): Promise<T[]> {
  const all: T[] = [];
  for await (const item of items) all.push(item);
  return all;
}

/** Calls `work` for a bounded number of items at a time. @returns the defined results, in order. */
export async function mapBounded<T, R>(
  items: AsyncIterable<T> | Iterable<T>,
  work: (item: T) => Promise<R | undefined>,
): Promise<R[]> {
  const results: R[] = [];
  const group: T[] = [];
  const runGroup = async (): Promise<void> => {
    for (const result of await Promise.all(group.splice(0).map(work))) if (result !== undefined) results.push(result);
  };
  for await (const item of items) if (group.push(item) === REQUESTS_AT_ONCE) await runGroup();
  await runGroup();
  return results;
}
