/** Runs tasks for many items with a limit on their concurrency. */

export const REQUESTS_AT_ONCE = 64;

type Task<T, R> = (item: T) => Promise<R | undefined>;

/**
 * Runs a task for each item, `atOnce` at a time. After a failure it starts no more, and throws when all have ended.
 * @returns the defined results, in the order of the items.
 */
export function mapBounded<T, R>(
  items: AsyncIterable<T> | Iterable<T>,
  task: Task<T, R>,
  atOnce: number = REQUESTS_AT_ONCE,
): Promise<R[]> {
  return Symbol.asyncIterator in items ? mapInGroups(items, task, atOnce) : mapList([...items], task, atOnce);
}

async function mapList<T, R>(items: readonly T[], task: Task<T, R>, atOnce: number): Promise<R[]> {
  const results = new Array<R | undefined>(items.length);
  const failures: unknown[] = [];
  let next = 0;
  const work = async (): Promise<void> => {
    while (next < items.length && failures.length === 0) {
      const at = next++;
      try {
        results[at] = await task(items[at]!);
      } catch (error) {
        failures.push(error);
      }
    }
  };
  await Promise.all(Array.from({ length: Math.min(atOnce, items.length) }, work));
  if (failures.length > 0) throw failures[0];
  return results.filter((result) => result !== undefined);
}

/** Reads only one group of items ahead, because the items may be the pages of a long list. */
async function mapInGroups<T, R>(items: AsyncIterable<T>, task: Task<T, R>, atOnce: number): Promise<R[]> {
  const results: R[] = [];
  const group: T[] = [];
  for await (const item of items) {
    if (group.push(item) === atOnce) results.push(...(await mapList(group.splice(0), task, atOnce)));
  }
  return results.concat(await mapList(group, task, atOnce));
}
