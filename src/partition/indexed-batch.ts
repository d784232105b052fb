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

export class IndexedBatch {
  /** Offsets of the first record and of the last one. */
  readonly first: number;
  readonly last: number;
  /** No record was removed. */
  readonly isWhole: boolean;
  readonly #bytes: Uint8Array;
  readonly #maxTimestampMs: number;
  /**
   * Where the record of each offset begins in the bytes, and where the last one ends. One that was removed has no
   * bytes. Absent: the batch is malformed.
   */
  readonly #starts: Uint32Array | undefined;

  constructor(bytes: Uint8Array) {
    const { baseOffset, lastOffsetDelta, recordCount, maxTimestampMs } = readBatchHeader(bytes);
    this.first = baseOffset;
    this.last = baseOffset + lastOffsetDelta;
    this.isWhole = lastOffsetDelta === recordCount - 1;
    this.#bytes = bytes;
    this.#maxTimestampMs = maxTimestampMs;
    this.#starts = startsOf(bytes);
  }

  /** Whether the batch still contains the record at this offset. */
  has(offset: number): boolean {
    const at = offset - this.first;
    return this.#starts === undefined || this.#starts[at + 1]! > this.#starts[at]!;
  }

  /**
   * Copies the given records into a new batch.
   * @param ranges Ranges of offsets within this batch, in order.
   * @returns the stored bytes if the ranges cover the whole batch, or if the batch is malformed.
   */
  records(ranges: readonly { readonly first: number; readonly last: number }[], crc32c: Crc32c): Uint8Array {
    const starts = this.#starts;
    const [only] = ranges;
    const isAll = ranges.length === 1 && only!.first === this.first && only!.last === this.last;
    if (isAll || starts === undefined) return this.#bytes;
    let bytes = BATCH_OVERHEAD_BYTES;
    let recordCount = 0;
    for (const { first, last } of ranges) {
      bytes += starts[last - this.first + 1]! - starts[first - this.first]!;
      recordCount += last - first + 1;
    }
    const copy = new Uint8Array(bytes);
    copy.set(this.#bytes.subarray(0, BATCH_OVERHEAD_BYTES));
    let at = BATCH_OVERHEAD_BYTES;
    for (const { first, last } of ranges) {
      const part = this.#bytes.subarray(starts[first - this.first], starts[last - this.first + 1]);
      copy.set(part, at);
      at += part.length;
    }
    correctBatchHeader(copy, { recordCount, maxTimestampMs: this.#maxTimestampMs }, crc32c);
    return copy;
  }
}

function startsOf(bytes: Uint8Array): Uint32Array | undefined {
  const { lastOffsetDelta, recordCount } = readBatchHeader(bytes);
  const isWhole = lastOffsetDelta === recordCount - 1;
  const starts = new Uint32Array(lastOffsetDelta + 2);
  const cursor = new Cursor(bytes, BATCH_OVERHEAD_BYTES, bytes.length);
  let next = 0;
  try {
    for (let left = recordCount; left > 0; left -= 1) {
      const start = cursor.at;
      // The length must be read before `cursor.at`, because reading it moves the cursor.
      const length = cursor.length();
      const end = cursor.at + length;
      const delta = isWhole ? next : deltaAt(cursor);
      if (delta < next || delta > lastOffsetDelta) return undefined;
      starts.fill(start, next, delta + 1);
      next = delta + 1;
      cursor.at = end;
    }
  } catch (error) {
    if (LogError.is(error)) return undefined;
    throw error;
  }
  starts.fill(cursor.at, next);
  return cursor.at === bytes.length ? starts : undefined;
}

/** Reads the offset delta of a record. The cursor must be just after the record's length. */
function deltaAt(cursor: Cursor): number {
  cursor.skipByte();
  cursor.zigzag();
  return cursor.zigzag();
}
