/** Shortens a table of cases for the gate. The long suite, which TEST_SCALE selects, runs all of its rows. */
import { IS_LONG } from './amount.ts';

/**
 * Selects rows that together have each pair of values that the whole table has, and keeps their order. A row is an
 * array or an object, and values are compared by identity.
 */
export function pairwise<Row extends object>(rows: readonly Row[], isLong: boolean = IS_LONG): Row[] {
  if (isLong) return [...rows];
  const values = [...new Set(rows.flatMap((row) => Object.values(row)))];
  const pairs = rows.map((row) => {
    const cells = Object.entries(row).map(([column, value]) => `${column}=${values.indexOf(value)}`);
    return cells.flatMap((cell, at) => cells.slice(at).map((other) => `${cell} ${other}`));
  });
  const missing = new Set(pairs.flat());
  const chosen = new Set<number>();
  while (missing.size > 0) {
    const gains = pairs.map((ofRow) => ofRow.filter((pair) => missing.has(pair)).length);
    const best = gains.indexOf(Math.max(...gains));
    chosen.add(best);
    for (const pair of pairs[best]!) missing.delete(pair);
  }
  return rows.filter((_, at) => chosen.has(at));
}
