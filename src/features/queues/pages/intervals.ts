/** Counts the completed or dead jobs of one partition by the interval in which they ended. */
import type { SortedRows } from '../history/sorted-rows.ts';
import type { Queue } from '../machine/index.ts';

/** Consecutive intervals of equal length. Each includes its start, and excludes its end. */
export interface Intervals {
  readonly fromMs: number;
  readonly intervalMs: number;
  readonly count: number;
}

/** How many dead jobs are counted between two yields. */
const ROWS_AT_ONCE = 10_000;

/** @returns the index and the count of each interval that has jobs, one pair after the other. */
export function completedIn(rows: Pick<SortedRows, 'ranksOf'>, { fromMs, intervalMs, count }: Intervals): number[] {
  const ranks = rows.ranksOf(Array.from({ length: count + 1 }, (_, at) => fromMs + at * intervalMs));
  const pairs: number[] = [];
  for (let at = 0; at < count; at += 1) if (ranks[at + 1]! > ranks[at]!) pairs.push(at, ranks[at + 1]! - ranks[at]!);
  return pairs;
}

/**
 * Like completedIn(). Dead jobs are sorted by offset, so each one in the intervals is visited.
 * @param tableNow Returns the table, which a snapshot may replace between two yields.
 */
export async function deadIn(
  tableNow: () => Pick<Queue['dead'], 'within'>,
  { fromMs, intervalMs, count }: Intervals,
  nextTick: () => Promise<void>,
): Promise<number[]> {
  const counts = new Map<number, number>();
  for (let [next, visited] = [0, ROWS_AT_ONCE]; visited === ROWS_AT_ONCE;) {
    await nextTick();
    visited = 0;
    for (const { offset, timeMs } of tableNow().within(fromMs, fromMs + count * intervalMs, next)) {
      const at = Math.floor((timeMs - fromMs) / intervalMs);
      counts.set(at, (counts.get(at) ?? 0) + 1);
      next = offset + 1;
      visited += 1;
      if (visited === ROWS_AT_ONCE) break;
    }
  }
  return [...counts].flat();
}
