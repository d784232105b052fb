/** Derives the state of streams from their records, without an index. */
import { type IndexEntry, MARKS, type Mark } from '../../../../src/partition/streams/index-range.ts';
import type { StreamRow } from '../../../../src/partition/streams/stream-table.ts';

export interface MarkedRecord {
  readonly key: string | undefined;
  readonly mark: Mark;
  /** For a trim, the first offset that it keeps. */
  readonly first?: number;
}

/** Returns the state of one stream. @param log The records by offset. */
export function walk(
  log: readonly (MarkedRecord | undefined)[],
  key: string,
  logStart: number,
): { readonly row: StreamRow | undefined; readonly places: readonly IndexEntry[] } {
  let row: StreamRow | undefined;
  const places: IndexEntry[] = [];
  for (const [offset, record] of log.entries()) {
    if (record?.key !== key) continue;
    if (record.mark === MARKS.trim) continue;
    const isNew = record.mark === MARKS.create || row?.isDeleted === true;
    const mark = Math.min(record.mark, MARKS.other) as Mark;
    const isOver = isNew || mark === MARKS.delete || (row?.isClosed === true && mark !== MARKS.other);
    const before = isOver ? undefined : row;
    const isClosed = mark === MARKS.close || before?.isClosed === true;
    row = { last: offset, first: before?.first ?? offset, isClosed, isDeleted: mark === MARKS.delete };
    places.push({ offset, mark });
  }
  const { last = -1, first = 0 } = row ?? {};
  return last < logStart
    ? { row: undefined, places: [] }
    : { row, places: places.filter(({ offset }) => offset >= first) };
}
