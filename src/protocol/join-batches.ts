/** Joins record batches without decoding their records: only the length and the two deltas of each one change. */
import type { Crc32c } from './crc32c.ts';
import { BATCH_OVERHEAD_BYTES, type BatchHeader, writeBatchHeader } from './record-batch.ts';
import { Cursor } from './records.ts';
import { writeZigzag, zigzagBytes } from './varint.ts';

/** How much the length and the deltas of a record can grow in another batch. */
const GROWTH_BYTES_MAX = 12;

/** An uncompressed batch of encodeRecordBatch(), whose checksum was verified. */
export interface CheckedBatch {
  readonly batch: Uint8Array;
  readonly header: BatchHeader;
}

/** An upper bound of the bytes that a batch adds to a joined one. */
export function joinedBytes({ batch, header }: CheckedBatch): number {
  return batch.length - BATCH_OVERHEAD_BYTES + header.recordCount * GROWTH_BYTES_MAX;
}

/** Returns the bytes that encodeRecordBatch() gives for all records of these batches. */
export function joinBatches(
  parts: readonly CheckedBatch[],
  crc32c: Crc32c,
  baseTimestampMs: number = parts[0]!.header.baseTimestampMs,
): Uint8Array {
  const target = new Uint8Array(parts.reduce((sum, part) => sum + joinedBytes(part), BATCH_OVERHEAD_BYTES));
  let at = BATCH_OVERHEAD_BYTES;
  let recordCount = 0;
  let maxTimestampMs = 0;
  for (const { batch, header } of parts) {
    maxTimestampMs = Math.max(maxTimestampMs, header.maxTimestampMs);
    for (const cursor = new Cursor(batch, BATCH_OVERHEAD_BYTES, batch.length); cursor.left > 0; recordCount++) {
      const end = cursor.length() + cursor.at;
      const attributes = cursor.skipByte();
      const timestampDelta = header.baseTimestampMs + cursor.zigzag() - baseTimestampMs;
      // Negative timestamps may be too far from the others to encode. The distance from 0 always fits.
      if (!Number.isSafeInteger(timestampDelta)) return joinBatches(parts, crc32c, 0);
      cursor.zigzag();
      const content = batch.subarray(cursor.at, end);
      at = writeZigzag(target, at, 1 + zigzagBytes(timestampDelta) + zigzagBytes(recordCount) + content.length);
      target[at] = attributes;
      at = writeZigzag(target, at + 1, timestampDelta);
      at = writeZigzag(target, at, recordCount);
      target.set(content, at);
      at += content.length;
      cursor.at = end;
    }
  }
  const joined = target.subarray(0, at);
  writeBatchHeader(joined, { recordCount, baseTimestampMs, maxTimestampMs }, crc32c);
  return joined;
}
