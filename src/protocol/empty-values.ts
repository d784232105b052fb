/**
 * logdrive's clients delete a key with an empty value, and Kafka's clients with null. A compacted topic with
 * `keepsEmpty` stores Kafka's form, so the node converts the appends of logdrive's clients. Any other compacted topic
 * stores both forms, and the node converts what Kafka's clients fetch.
 *
 * Why a crash is harmless: an append is converted in memory before it is proposed, so all replicas store the same
 * bytes, and no stored record is ever converted. A retry is recognized by its sequence, not by its bytes.
 *
 * Applications need none of this, so index.ts does not export this file.
 */
import type { Crc32c } from './crc32c.ts';
import { correctBatchHeader, readBatchHeader } from './record-batch.ts';
import { type KeyedRecord, visitKeys } from './thin-batch.ts';

/** Whether a record deletes its key from a compacted topic. */
export function deletesKey({ isTombstone, isNull }: KeyedRecord, keepsEmpty: boolean | undefined): boolean {
  return isTombstone && (keepsEmpty !== true || isNull === true);
}

/**
 * Turns the empty values of records with a key into null, unless their producer has marked them as not null.
 * @returns a copy of the batch, or the batch itself if nothing changes.
 * @throws LogError INVALID when the batch is malformed.
 */
export function withNullTombstones(batch: Uint8Array, crc32c: Crc32c): Uint8Array {
  let copy: Uint8Array | undefined;
  visitKeys(batch, ({ isTombstone, isNull, keyStart, keyBytes }) => {
    if (!isTombstone || isNull !== undefined) return;
    copy ??= new Uint8Array(batch);
    // As varints, the lengths 0 and -1 differ only in their lowest bit.
    copy[keyStart + keyBytes]! |= 1;
  });
  if (copy === undefined) return batch;
  correctBatchHeader(copy, readBatchHeader(batch), crc32c);
  return copy;
}
