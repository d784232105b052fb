/** Prints a list whose rows come from several partitions, of which some may not respond. */

/**
 * Prints the first `countMax` rows. If the list fails, the rows before the failure are printed, unless there are none.
 * @returns whether the list has more rows.
 */
export async function printRows<Row>(
  rows: AsyncIterable<Row>,
  print: (rows: readonly Row[]) => void,
  countMax: number = Number.POSITIVE_INFINITY,
): Promise<boolean> {
  const listed: Row[] = [];
  let hasMore = false;
  try {
    for await (const row of rows) {
      hasMore = listed.length === countMax;
      if (hasMore) break;
      listed.push(row);
    }
  } catch (error) {
    if (listed.length > 0) print(listed);
    throw error;
  }
  print(listed);
  return hasMore;
}
