/**
 * Only null deletes a key, so a compacted topic refuses an *unmarked* value: an empty one that does not say whether it
 * is null. Releases before 0.12.0 deleted with such a value, and stored records keep that meaning. A topic with
 * `keepsEmpty` stores Kafka's form, so the node converts the unmarked values that it still accepts. Any other compacted
 * topic stores both forms, and the node converts what Kafka's clients fetch.
 *
 * Why a crash is harmless: an append is converted in memory before it is proposed, so all replicas store the same
 * bytes, and no stored record is ever converted. A retry is recognized by its sequence, not by its bytes.
 *
 * Applications need none of this, so index.ts does not export this file.
 */
import type { Crc32c } from './crc32c.ts';
import { type ErrorDetails, LogError } from './errors.ts';
import { correctBatchHeader, readBatchHeader } from './record-batch.ts';
import type { NewRecord } from './record-batch-builder.ts';
import { type KeyedRecord, visitKeys } from './thin-batch.ts';

/** Whether a record with a key has an empty value, and does not say whether that value is null. */
export function isUnmarked({ key, value, isNull }: Pick<NewRecord, 'key' | 'value' | 'isNull'>): boolean {
  return value.length === 0 && isNull === undefined && key !== undefined;
}

/** The refusal of an unmarked value by a compacted topic. */
export function unmarkedError(topic: string, details: ErrorDetails = {}): LogError {
  const what = `Topic "${topic}" is compacted, and a record has an empty value without isNull.`;
  const remedy = 'Pass isNull: true to delete its key, or isNull: false to store the empty value.';
  return new LogError('INVALID', `${what} ${remedy}`, { details: { topic, ...details } });
}

/** @throws LogError INVALID if a record or header has `isNull: true` and bytes. */
export function expectEmptyIfNull(value: Uint8Array, isNull: unknown): void {
  if (isNull !== true || value.length === 0) return;
  throw new LogError('INVALID', 'A value with isNull: true must be empty. Remove either the value or isNull.');
}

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
