/**
 * An index over a stored batch, for copying out a few records at a time. The batch is scanned once, however many copies
 * follow. Some of its records may have been removed.
 */
import {
  BATCH_OVERHEAD_BYTES,
  type Crc32c,
  Cursor,
  correctBatchHeader,
  LogError,
  readBatchHeader,
} from '../protocol/index.ts';

/** Its size depends on the records alone, because a batch of one record may span 100,000 offsets. */
interface RecordIndex {
  /** Where each record begins in the bytes, and where the last one ends. */
  readonly starts: Uint32Array;
  /** The offset delta of each record, ascending. Absent if no record was removed. */
  readonly deltas: Uint32Array | undefined;
}

export class IndexedBatch {
  /** Offsets of the first record and of the last one. */
  readonly first: number;
  readonly last: number;
  /** No record was removed. */
  readonly isWhole: boolean;
  readonly #bytes: Uint8Array;
  readonly #maxTimestampMs: number;
  /** Absent: the batch is malformed. */
  readonly #index: RecordIndex | undefined;

  constructor(bytes: Uint8Array) {
    const { baseOffset, lastOffsetDelta, recordCount, maxTimestampMs } = readBatchHeader(bytes);
    this.first = baseOffset;
    this.last = baseOffset + lastOffsetDelta;
    this.isWhole = lastOffsetDelta === recordCount - 1;
    this.#bytes = bytes;
    this.#maxTimestampMs = maxTimestampMs;
    this.#index = indexOf(bytes);
  }

  /** Whether the batch still contains the record at this offset. */
  has(offset: number): boolean {
    return this.#index === undefined || this.#startOf(offset + 1) > this.#startOf(offset);
  }

  /** Where the first record at or after an offset begins, or else where the last one ends. */
  #startOf(offset: number): number {
    const { starts, deltas } = this.#index!;
    const delta = offset - this.first;
    if (deltas === undefined) return starts[delta]!;
    let [low, high] = [0, deltas.length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (deltas[middle]! < delta) low = middle + 1;
      else high = middle;
    }
    return starts[low]!;
  }

  /**
   * Copies the given records into a new batch.
   * @param ranges Ranges of offsets within this batch, in order.
   * @returns the stored bytes if the ranges cover the whole batch, or if the batch is malformed.
   */
  records(ranges: readonly { readonly first: number; readonly last: number }[], crc32c: Crc32c): Uint8Array {
    const [only] = ranges;
    const isAll = ranges.length === 1 && only!.first === this.first && only!.last === this.last;
    if (isAll || this.#index === undefined) return this.#bytes;
    let bytes = BATCH_OVERHEAD_BYTES;
    let recordCount = 0;
    for (const { first, last } of ranges) {
      bytes += this.#startOf(last + 1) - this.#startOf(first);
      recordCount += last - first + 1;
    }
    const copy = new Uint8Array(bytes);
    copy.set(this.#bytes.subarray(0, BATCH_OVERHEAD_BYTES));
    let at = BATCH_OVERHEAD_BYTES;
    for (const { first, last } of ranges) {
      const part = this.#bytes.subarray(this.#startOf(first), this.#startOf(last + 1));
      copy.set(part, at);
      at += part.length;
    }
    correctBatchHeader(copy, { recordCount, maxTimestampMs: this.#maxTimestampMs }, crc32c);
    return copy;
  }
}

function indexOf(bytes: Uint8Array): RecordIndex | undefined {
  const { lastOffsetDelta, recordCount } = readBatchHeader(bytes);
  // Each record takes more than a byte.
  if (recordCount < 0 || recordCount > bytes.length) return undefined;
  const starts = new Uint32Array(recordCount + 1);
  const deltas = lastOffsetDelta === recordCount - 1 ? undefined : new Uint32Array(recordCount);
  const cursor = new Cursor(bytes, BATCH_OVERHEAD_BYTES, bytes.length);
  let next = 0;
  try {
    for (let at = 0; at < recordCount; at += 1) {
      starts[at] = cursor.at;
      // The length must be read before `cursor.at`, because reading it moves the cursor.
      const length = cursor.length();
      const end = cursor.at + length;
      const delta = deltas === undefined ? next : deltaAt(cursor);
      if (delta < next || delta > lastOffsetDelta) return undefined;
      if (deltas !== undefined) deltas[at] = delta;
      next = delta + 1;
      cursor.at = end;
    }
  } catch (error) {
    if (LogError.is(error)) return undefined;
    throw error;
  }
  starts[recordCount] = cursor.at;
  return cursor.at === bytes.length ? { starts, deltas } : undefined;
}

/** Reads the offset delta of a record. The cursor must be just after the record's length. */
function deltaAt(cursor: Cursor): number {
  cursor.skipByte();
  cursor.zigzag();
  return cursor.zigzag();
}
