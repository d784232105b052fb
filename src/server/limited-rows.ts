/**
 * Rows of metrics whose labels clients choose: those with the highest values have rows of their own, and the others
 * share one.
 */
export function limitRows<Row>(
  rows: readonly Row[],
  rowsMax: number,
  sizeOf: (row: Row) => number,
  merge: (others: readonly Row[]) => Row,
): readonly Row[] {
  if (rows.length <= rowsMax) return rows;
  const sorted = [...rows].sort((a, b) => sizeOf(b) - sizeOf(a));
  return [...sorted.slice(0, rowsMax), merge(sorted.slice(rowsMax))];
}

/** The label of the merged row. No topic, group or queue can have this name. */
export const OTHERS = '(others)';
