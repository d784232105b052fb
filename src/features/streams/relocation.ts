/**
 * Copies a live stream to the end of its partition, so that the log can be trimmed past its original records.
 *
 * Why a crash loses and reorders nothing:
 *
 *   - Each batch is conditional on the version that was read or written before it. If anyone appends to the stream or
 *     deletes it meanwhile, the relocation stops.
 *   - The marker that hides the originals is in the last batch, so every prefix of the log, on a replica or in a copy,
 *     has the originals or all copies.
 *   - An interrupted relocation leaves the first copies behind their originals. Workers ignore a repeated step or
 *     event. Each copy names its original, so the next relocation skips them.
 */
import type { Context } from '../../broker/feature.ts';
import { recordsOf, unreadable } from '../../broker/reads/stored-records.ts';
import { crc32c, type KnownStream, type Partition } from '../../partition/index.ts';
import {
  BATCH_BYTES_MAX,
  BATCH_OVERHEAD_BYTES,
  encodeRecordBatch,
  type HeaderTexts,
  MARKER_HEADER,
  markerOf,
  type NewRecord,
  originalOf,
  RELOCATED_HEADER,
  type RecordHeader,
  readBatchHeader,
  recordBytes,
  TRIM_HEADER,
} from '../../protocol/index.ts';

/** The header of the last copy of a relocation, whose original was the last write to the stream. */
export const LAST_COPY_HEADER = 'logdrive-relocated-last';
const NO_BYTES = new Uint8Array(0);
const READ_BYTES = 1024 * 1024;

export interface Relocation {
  readonly partition: Partition;
  readonly name: Uint8Array;
  /** The stream is relocated only if it still has this version. */
  readonly row: KnownStream;
  /** The last record replaces all earlier ones. */
  readonly keepsLastOnly: boolean;
  /** Whether this node may still write. It is called in the tick of each append. */
  mayWrite(): boolean;
}

/** @returns whether the stream was relocated. @throws LogError if it cannot be read. */
export async function relocate({ env, options }: Pick<Context, 'env' | 'options'>, it: Relocation): Promise<boolean> {
  const { partition, name, row } = it;
  // Reads do not return uncommitted records.
  if (row.last >= partition.reads.tail) return false;
  let ifVersion = row.version;
  const append = async (records: readonly NewRecord[]): Promise<boolean> => {
    const batch = encodeRecordBatch(records, { nowMs: env.clock.nowMs(), crc32c, isStored: true });
    if (!it.mayWrite()) return false;
    const outcome = await partition.append(batch, readBatchHeader(batch), undefined, { ifVersion });
    if (outcome.kind === 'appended') ifVersion = outcome.baseOffset! + records.length - 1;
    return outcome.kind === 'appended';
  };
  // A closed stream accepts no records, so it is deleted and written again, which must happen in one batch.
  const hiding = { [MARKER_HEADER]: row.isClosed ? 'delete' : 'trim', [TRIM_HEADER]: `${row.last + 1}` };
  const hide = { key: name, value: NO_BYTES, headers: headersOf(hiding) };
  const overhead = BATCH_OVERHEAD_BYTES + 2 * recordBytes(hide);
  // One record that fits into no batch would interrupt every attempt, and each would leave copies behind.
  for await (const copy of copiesOf(it)) if (overhead + recordBytes(copy) > BATCH_BYTES_MAX) return false;
  let [records, bytes]: [NewRecord[], number] = [[], 0];
  for await (const copy of copiesOf(it)) {
    if (it.keepsLastOnly && copy.value.length > 0) [records, bytes] = [[], 0];
    if (records.length > 0 && overhead + bytes + recordBytes(copy) > options.batchBytesMax) {
      if (row.isClosed || !(await append(records))) return false;
      [records, bytes] = [[], 0];
    }
    records.push(copy);
    bytes += recordBytes(copy);
  }
  const last = records.pop();
  if (last === undefined) return false;
  const headers = [...last.headers!, ...headersOf({ [LAST_COPY_HEADER]: '' })];
  return await append([hide, ...records, { ...last, headers }]);
}

/** Yields a copy of each value up to the version of `row`, and of a marker that ends the stream. */
async function* copiesOf({ partition: { reads }, name, row }: Relocation): AsyncGenerator<NewRecord> {
  let lastOriginal = -1;
  for (let from = reads.earliestOf(name); from <= row.last;) {
    const read = await reads.readStream(name, from, READ_BYTES);
    if (read?.kind !== 'batches' || read.nextOffset <= from) throw unreadable(from, read?.kind ?? 'not indexed');
    for (const [at, batch] of read.batches.entries()) {
      for (const record of recordsOf(batch)?.values() ?? []) {
        const { offset, appendTimeMs } = originalOf(record) ?? { ...record, appendTimeMs: read.appendTimes[at]! };
        const isMarker = markerOf(record) !== undefined;
        if (record.offset > row.last || offset <= lastOriginal || (isMarker && record.offset < row.last)) continue;
        lastOriginal = offset;
        const own = isMarker
          ? headersOf({ [MARKER_HEADER]: row.isClosed ? 'close' : 'touch' })
          : record.headers.filter(({ key }) => key !== RELOCATED_HEADER && key !== LAST_COPY_HEADER);
        const headers = [...own, ...headersOf({ [RELOCATED_HEADER]: `${offset} ${appendTimeMs}` })];
        yield { key: name, value: record.value, timestampMs: record.timestampMs, headers };
      }
    }
    from = read.nextOffset;
  }
}

function headersOf(texts: HeaderTexts): readonly RecordHeader[] {
  return Object.entries(texts).map(([key, text]) => ({ key, value: Buffer.from(text) }));
}
