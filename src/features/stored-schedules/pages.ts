/** Pages of stored schedules in the order of their names, so that runs between two pages hide none. */
import type { Chunked } from '../../base/chunks.ts';
import type { Row, SizedRow } from './machine/index.ts';
import type { Rows } from './rows.ts';

export interface Page {
  readonly rows: readonly Row[];
  readonly next: string | undefined;
}

export const PAGE_ROWS_MAX = 1_000;
/** An export escapes its JSON once more, which at most doubles this. */
const PAGE_BYTES_MAX = 1024 * 1024;
const ROWS_PER_CHUNK = 5_000;

/** Scans the table once, and keeps only the candidates for the page. */
export function* findPage(rows: Rows, after: string, max: number, isWanted: (row: Row) => boolean): Chunked<Page> {
  let candidates: SizedRow[] = [];
  let limit: string | undefined;
  const shorten = (): void => {
    candidates = candidates.sort((a, b) => (a.name < b.name ? -1 : 1)).slice(0, max + 1);
    limit = candidates[max]?.name;
  };
  let count = 0;
  for (const row of rows.table.rows.values()) {
    if (++count % ROWS_PER_CHUNK === 0) yield;
    if (row.name <= after || (limit !== undefined && row.name > limit)) continue;
    if (!rows.isOrphaned(row) && isWanted(row) && candidates.push(row) > 2 * max) shorten();
  }
  shorten();
  // A schedule that was deleted and stored again during the scan was visited twice.
  const distinct = candidates.filter((row, at) => row.name !== candidates[at + 1]?.name);
  let bytes = 0;
  const page = distinct.slice(0, max).filter((row) => {
    bytes += row.bytes;
    return bytes <= PAGE_BYTES_MAX;
  });
  return { rows: page, next: page.length < candidates.length ? page.at(-1)?.name : undefined };
}
