/** Helpers for features that read records back from a log. */
import { type DecodedRecord, decodeRecords, LogError } from '../../protocol/index.ts';

/** Returns the error for a failed read. @param kind The outcome of the read. */
export function unreadable(offset: number, kind: string): LogError {
  const code = kind === 'damaged' ? 'STORAGE_CORRUPT' : 'NOT_YET';
  return new LogError(code, `The record at offset ${offset} cannot be read: ${kind}.`);
}

/** Returns the records by offset, or undefined if the producer made a batch that no consumer can read. */
export function recordsOf(batch: Uint8Array): ReadonlyMap<number, DecodedRecord> | undefined {
  try {
    return new Map(decodeRecords(batch).map((record) => [record.offset, record]));
  } catch (error) {
    if (LogError.is(error)) return undefined;
    throw error;
  }
}
