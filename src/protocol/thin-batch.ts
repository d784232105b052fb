/**
 * Looking through a batch for its keys, and taking records out of it. Key compaction does that to stored batches: a
 * record that stays keeps its bytes, and its offset, which is a delta to the base offset. De-duplication leaves out the
 * first records of a batch that is not stored yet.
 *
 * A tombstone is a record with a key and a null or empty value. In a topic with `keepsEmpty`, only null deletes the key
 * (empty-values.ts).
 */
import type { Crc32c } from './crc32c.ts';
import { LogError } from './errors.ts';
import { joined } from './joined.ts';
import {
  BATCH_OVERHEAD_BYTES,
  type BatchHeader,
  correctBatchHeader,
  readBatchHeader,
  writeBatchHeader,
} from './record-batch.ts';
import { Cursor, type DecodedHeader, decodeHeaders, nullnessOf, type RecordHeader } from './records.ts';
import { writeZigzag, zigzagBytes } from './varint.ts';

/** A record as compaction sees it. Borrowed: its fields change with the next record. */
export interface KeyedRecord {
  readonly offset: number;
  /** A new view of the batch each time; undefined: the record has no key. */
  readonly key: Uint8Array | undefined;
  /** Where the key lies in the batch. -1 bytes: there is none. */
  readonly keyStart: number;
  readonly keyBytes: number;
  readonly timestampMs: number;
  readonly isTombstone: boolean;
  /** See DecodedRecord. */
  readonly isNull: boolean | undefined;
  /** The headers, decoded on each access. @throws LogError INVALID */
  readonly headers: readonly DecodedHeader[];
}

const NO_BYTES: Uint8Array = Object.freeze(new Uint8Array(0));

/** Whether the records lie in the batch as they are, neither compressed nor of a kind that clients do not send. */
export function hasPlainRecords(batch: Uint8Array): boolean {
  return readBatchHeader(batch).attributes === 0;
}

/** Calls `visit` for each record, in order. @throws LogError INVALID when the batch is malformed. */
export function visitKeys(batch: Uint8Array, visit: (record: KeyedRecord) => void): void {
  walk(batch, (record) => visit(record));
}

/**
 * The batch without the records for which `isKept` returns false: the same array when all are kept, no bytes when none
 * is.
 * @throws LogError INVALID when the batch is malformed.
 */
export function thinBatch(batch: Uint8Array, isKept: (record: KeyedRecord) => boolean, crc32c: Crc32c): Uint8Array {
  const ranges: { readonly start: number; end: number }[] = [];
  let recordCount = 0;
  let bytes = 0;
  let maxTimestampMs = 0;
  const { recordCount: before } = walk(batch, (record) => {
    if (!isKept(record)) return;
    recordCount += 1;
    bytes += record.end - record.start;
    maxTimestampMs = Math.max(maxTimestampMs, record.timestampMs);
    const last = ranges.at(-1);
    if (last?.end === record.start) last.end = record.end;
    else ranges.push({ start: record.start, end: record.end });
  });
  if (recordCount === before) return batch;
  if (recordCount === 0) return NO_BYTES;
  const thinned = new Uint8Array(BATCH_OVERHEAD_BYTES + bytes);
  thinned.set(batch.subarray(0, BATCH_OVERHEAD_BYTES));
  let at = BATCH_OVERHEAD_BYTES;
  for (const { start, end } of ranges) {
    thinned.set(batch.subarray(start, end), at);
    at += end - start;
  }
  correctBatchHeader(thinned, { recordCount, maxTimestampMs }, crc32c);
  return thinned;
}

/** Neighbouring records of a batch. */
export interface BatchPart {
  /** The offset of the first record. */
  readonly offset: number;
  /** Where their bytes are in the batch. */
  readonly start: number;
  readonly end: number;
  readonly recordCount: number;
}

/** All records of a batch, in parts of `bytesMin` and a record more. @throws LogError INVALID: it is malformed. */
export function partsOf(batch: Uint8Array, bytesMin: number): readonly BatchPart[] {
  const parts: { offset: number; start: number; end: number; recordCount: number }[] = [];
  walk(batch, ({ offset, start, end }) => {
    const last = parts.at(-1);
    if (last === undefined || last.end - last.start >= bytesMin) {
      parts.push({ offset, start, end, recordCount: 1 });
      return;
    }
    last.end = end;
    last.recordCount += 1;
  });
  return parts;
}

/**
 * The batch without its first `count` records, as if its producer had made it so: offset deltas begin at 0. All else
 * of a record keeps its bytes.
 * @throws LogError INVALID when the batch is malformed.
 */
export function withoutFirst(batch: Uint8Array, count: number, crc32c: Crc32c): Uint8Array {
  // Deltas only get smaller.
  const rest = new Uint8Array(batch.length);
  let at = BATCH_OVERHEAD_BYTES;
  let [leftOut, recordCount, maxTimestampMs] = [0, 0, 0];
  const { baseTimestampMs } = walk(batch, ({ attributesAt, deltaAt, keyAt, end, timestampMs }) => {
    if (leftOut < count) {
      leftOut += 1;
      return;
    }
    at = writeZigzag(rest, at, deltaAt - attributesAt + zigzagBytes(recordCount) + end - keyAt);
    rest.set(batch.subarray(attributesAt, deltaAt), at);
    at = writeZigzag(rest, at + deltaAt - attributesAt, recordCount);
    rest.set(batch.subarray(keyAt, end), at);
    at += end - keyAt;
    recordCount += 1;
    maxTimestampMs = Math.max(maxTimestampMs, timestampMs);
  });
  const cut = rest.slice(0, at);
  writeBatchHeader(cut, { recordCount, baseTimestampMs, maxTimestampMs }, crc32c);
  return cut;
}

/**
 * Replaces the headers of the records at the given offsets. All else keeps its bytes.
 * @throws LogError INVALID when the batch is malformed.
 */
export function withHeaders(
  batch: Uint8Array,
  byOffset: ReadonlyMap<number, readonly RecordHeader[]>,
  crc32c: Crc32c,
): Uint8Array {
  const numberOf = (value: number): Uint8Array => {
    const bytes = new Uint8Array(zigzagBytes(value));
    writeZigzag(bytes, 0, value);
    return bytes;
  };
  const withLength = (bytes: Uint8Array): Uint8Array[] => [numberOf(bytes.length), bytes];
  const parts = [batch.subarray(0, BATCH_OVERHEAD_BYTES)];
  const header = walk(batch, ({ offset, start, attributesAt, headersAt, end }) => {
    const headers = byOffset.get(offset);
    if (headers === undefined) return void parts.push(batch.subarray(start, end));
    const fields = headers.flatMap(({ key, value, isNull }) => [
      ...withLength(new TextEncoder().encode(key)),
      ...(isNull === true ? [numberOf(-1)] : withLength(value)),
    ]);
    parts.push(...withLength(joined([batch.subarray(attributesAt, headersAt), numberOf(headers.length), ...fields])));
  });
  const changed = joined(parts);
  correctBatchHeader(changed, header, crc32c);
  return changed;
}

/** One object for all records: nothing is allocated for each of them. */
class WalkedRecord implements KeyedRecord {
  readonly #batch: Uint8Array;
  offset = 0;
  keyStart = 0;
  keyBytes = 0;
  isTombstone = false;
  isNull: boolean | undefined;
  timestampMs = 0;
  /** The range of the record's bytes in the batch, including its length field. */
  start = 0;
  end = 0;
  /** Where its attributes begin, its offset delta, and its key with the length. */
  attributesAt = 0;
  deltaAt = 0;
  keyAt = 0;
  headersAt = 0;

  constructor(batch: Uint8Array) {
    this.#batch = batch;
  }

  get key(): Uint8Array | undefined {
    const { buffer, byteOffset } = this.#batch;
    return this.keyBytes === -1 ? undefined : new Uint8Array(buffer, byteOffset + this.keyStart, this.keyBytes);
  }

  get headers(): readonly DecodedHeader[] {
    return decodeHeaders(new Cursor(this.#batch, this.headersAt, this.end), this.end);
  }
}

function walk(batch: Uint8Array, visit: (record: WalkedRecord) => void): BatchHeader {
  const header = readBatchHeader(batch);
  if (header.batchBytes !== batch.length) throw new LogError('INVALID', 'A record batch is not as long as it says.');
  const cursor = new Cursor(batch, BATCH_OVERHEAD_BYTES, batch.length);
  let deltaMin = 0;
  const record = new WalkedRecord(batch);
  for (let left = header.recordCount; left > 0; left -= 1) {
    record.start = cursor.at;
    record.end = cursor.length() + cursor.at;
    record.attributesAt = cursor.at;
    const attributes = cursor.skipByte();
    record.timestampMs = header.baseTimestampMs + cursor.zigzag();
    record.deltaAt = cursor.at;
    const delta = cursor.zigzag();
    record.keyAt = cursor.at;
    // The largest timestamp of those that stay goes into a header, which must be readable.
    const isTime = Number.isSafeInteger(record.timestampMs);
    if (delta < deltaMin || delta > header.lastOffsetDelta || !isTime) {
      throw new LogError('INVALID', `A record has offset delta ${delta} and timestamp ${record.timestampMs}.`);
    }
    deltaMin = delta + 1;
    record.offset = header.baseOffset + delta;
    record.keyBytes = cursor.optionalLength();
    record.keyStart = cursor.at;
    cursor.at += Math.max(0, record.keyBytes);
    const valueBytes = cursor.zigzag();
    record.isTombstone = record.keyBytes !== -1 && valueBytes <= 0;
    record.isNull = nullnessOf(attributes, valueBytes);
    if (cursor.at > record.end) throw new LogError('INVALID', 'A record ends before its value begins.');
    record.headersAt = cursor.at + Math.max(0, valueBytes);
    visit(record);
    cursor.at = record.end;
  }
  if (cursor.left !== 0)
    throw new LogError('INVALID', `A record batch has ${cursor.left} bytes after its last record.`);
  return header;
}
