/** The keys of all record headers on which a node acts begin with the same bytes. This file needs Node.js. */
import { LogError } from './errors.ts';
import { BATCH_OVERHEAD_BYTES } from './record-batch.ts';
import { Cursor } from './records.ts';

export const RESERVED_PREFIX: Buffer = Buffer.from('logdrive');

/** Whether the key of `length` bytes at `start` has the prefix. */
export function hasReservedPrefix(bytes: Uint8Array, start: number, length: number): boolean {
  if (length < RESERVED_PREFIX.length) return false;
  for (let at = 0; at < RESERVED_PREFIX.length; at++) if (bytes[start + at] !== RESERVED_PREFIX[at]) return false;
  return true;
}

/** Returns false if the records are well formed, and no header has the prefix. It skips their keys and values. */
export function mayHaveReservedPrefix(batch: Uint8Array): boolean {
  const cursor = new Cursor(batch, BATCH_OVERHEAD_BYTES, batch.length);
  try {
    while (cursor.left > 0) {
      const end = cursor.length() + cursor.at;
      cursor.skipByte();
      cursor.zigzag();
      cursor.zigzag();
      skipOptional(cursor);
      skipOptional(cursor);
      for (let headers = cursor.length(); headers > 0; headers--) {
        const length = cursor.length();
        if (hasReservedPrefix(batch, cursor.at, length)) return true;
        cursor.at += length;
        skipOptional(cursor);
      }
      if (cursor.at !== end) return true;
    }
    return false;
  } catch (error) {
    if (LogError.is(error)) return true;
    throw error;
  }
}

function skipOptional(cursor: Cursor): void {
  const length = cursor.optionalLength();
  if (length > 0) cursor.at += length;
}
