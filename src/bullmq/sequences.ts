/** Ranges of lists and sequences. */

/** The items from `start` to `end`, both included. A negative index counts from the end. */
export function rangeOf<T>(items: readonly T[], start: number, end: number): T[] {
  return items.slice(start, Number(end) + 1 || undefined);
}

export async function collect<T>(items: AsyncIterable<T>): Promise<T[]> {
  const all: T[] = [];
  for await (const item of items) all.push(item);
  return all;
}
