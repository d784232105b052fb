export const REQUESTS_AT_ONCE = 64;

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
