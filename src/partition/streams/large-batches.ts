/**
 * Producers put the records of many streams into one batch, and reading and checking all of it for each of them would
 * be wasteful. So a batch that was read once is described by a table of its parts, with a checksum for each, and
 * further reads fetch only the parts with their records.
 */
import {
  crc32c,
  isStorageError,
  type Log,
  type Offset,
  type PayloadLocation,
  StorageError,
} from '../../../storage/index.ts';
import {
  BATCH_OVERHEAD_BYTES,
  correctBatchHeader,
  hasPlainRecords,
  LogError,
  readBatchHeader,
} from '../../protocol/index.ts';
import { partsOf } from '../../protocol/thin-batch.ts';
import type { BatchRange } from '../state/read-cache.ts';

/** A batch from disk. It has no bytes if all its records were erased. */
export interface ReadBatch extends BatchRange {
  readonly batch: Uint8Array;
  readonly appendTimeMs: number;
}

export interface PartTable extends BatchRange {
  readonly appendTimeMs: number;
  readonly location: PayloadLocation;
  /** The first BATCH_OVERHEAD_BYTES of the batch. */
  readonly head: Uint8Array;
  /** Has WORDS words for each part. */
  readonly parts: Uint32Array;
}

/** The least size of a part, and of a batch that gets a table. The words of a part take less than 1 % of it. */
const PART_BYTES_MIN = 2 * 1024;
/** Very large batches have larger parts, so that a table takes at most 2 KiB. */
const PARTS_MAX = 128;
/** The words of a part: the offset delta after it, the position after it, its number of records, and its checksum. */
const [NEXT_DELTA, END, RECORDS, CHECKSUM, WORDS] = [0, 1, 2, 3, 4];

/** Describes a batch that was read and checked. Returns undefined if it is small, compressed or malformed. */
export function partTableOf(read: ReadBatch, location: PayloadLocation): PartTable | undefined {
  const { batch, baseOffset, nextOffset, appendTimeMs } = read;
  if (batch.length < PART_BYTES_MIN) return undefined;
  try {
    if (!hasPlainRecords(batch)) return undefined;
    const found = partsOf(batch, Math.max(PART_BYTES_MIN, batch.length / PARTS_MAX));
    const parts = new Uint32Array(found.length * WORDS);
    for (const [at, { start, end, recordCount }] of found.entries()) {
      const nextDelta = (found[at + 1]?.offset ?? nextOffset) - baseOffset;
      parts.set([nextDelta, end, recordCount, crc32c(batch.subarray(start, end))], at * WORDS);
    }
    const head = new Uint8Array(batch.subarray(0, BATCH_OVERHEAD_BYTES));
    return { baseOffset, nextOffset, appendTimeMs, location, head, parts };
  } catch (error) {
    if (LogError.is(error)) return undefined;
    throw error;
  }
}

/**
 * Reads the parts that contain any of the offsets, as a batch whose other records look as if compaction had removed
 * them. Returns undefined if the stored bytes have changed or cannot be read.
 * @param offsets Are sorted, and the first one is in the batch.
 */
export async function readParts(
  log: Pick<Log, 'readUnchecked'>,
  table: PartTable,
  offsets: readonly Offset[],
): Promise<ReadBatch | undefined> {
  const { baseOffset, nextOffset, appendTimeMs, location, head, parts } = table;
  const startOf = (part: number): number => (part === 0 ? BATCH_OVERHEAD_BYTES : parts[part - WORDS + END]!);
  const runs = runsWith(table, offsets);
  const batch = new Uint8Array(runs.reduce((sum, { from, to }) => sum + startOf(to) - startOf(from), head.length));
  batch.set(head);
  let [at, recordCount] = [head.length, 0];
  for (const { from, to } of runs) {
    try {
      await log.readUnchecked(location, startOf(from), batch.subarray(at, at + startOf(to) - startOf(from)));
    } catch (error) {
      if (!(error instanceof StorageError) || isStorageError(error, 'CLOSED')) throw error;
      return undefined;
    }
    for (let part = from; part < to; part += WORDS) {
      const end = at + parts[part + END]! - startOf(part);
      if (crc32c(batch.subarray(at, end)) !== parts[part + CHECKSUM]) return undefined;
      recordCount += parts[part + RECORDS]!;
      at = end;
    }
  }
  // The whole batch's latest timestamp is an upper bound for the parts.
  correctBatchHeader(batch, { recordCount, maxTimestampMs: readBatchHeader(head).maxTimestampMs }, crc32c);
  return { batch, baseOffset, nextOffset, appendTimeMs };
}

/** Returns the runs of adjacent parts that contain any of the offsets, as ranges of words in the table. */
function runsWith({ baseOffset, parts }: PartTable, offsets: readonly Offset[]): { from: number; to: number }[] {
  const runs: { from: number; to: number }[] = [];
  for (let part = 0, next = 0; part < parts.length && next < offsets.length; part += WORDS) {
    const end = baseOffset + parts[part + NEXT_DELTA]!;
    if (offsets[next]! >= end) continue;
    while (next < offsets.length && offsets[next]! < end) next += 1;
    const last = runs.at(-1);
    if (last?.to === part) last.to += WORDS;
    else runs.push({ from: part, to: part + WORDS });
  }
  return runs;
}
