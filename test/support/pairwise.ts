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
  // The row that adds the most pairs comes next. A row's gain never grows, so each gain needs only one pass.
  for (let gain = Math.max(0, ...pairs.map(({ length }) => length)); gain > 0; gain--) {
    for (const [at, ofRow] of pairs.entries()) {
      if (ofRow.filter((pair) => missing.has(pair)).length < gain) continue;
      chosen.add(at);
      for (const pair of ofRow) missing.delete(pair);
    }
  }
  return rows.filter((_, at) => chosen.has(at));
}
