/**
 * A compressed batch counts with its plain size, so that segments end and retention acts as if it were not compressed.
 * Each segment therefore has a count of the bytes that compression has saved.
 *
 * - The active segment counts in memory, and recovery counts again during its scan.
 * - The count of a sealed segment is in the manifest. The same atomic replacement seals, cuts, rewrites or removes a
 *   segment and its count, so a crash cannot separate the two, and the count needs no write of its own.
 * - A scan cannot count damaged entries. The count is then too low, which only makes retention keep more. The segment
 *   is counted again after a repair of the log's tail, and by each scrub.
 */
import type { ByteCount, LogEntry } from '../types.ts';
import { COMPACTED_PREFIX_BYTES } from './compacted-entry.ts';

/** Fields of a record batch. */
const MAGIC_AT = 16;
const MAGIC = 2;
const CODEC_AT = 22;
const CODEC_BITS = 0x07;

/** By how much an entry is smaller than its plain form. What compaction or erasing has removed does not count. */
export function savedBytesOf({ header, payload }: Pick<LogEntry, 'header' | 'payload'>): ByteCount {
  if (header.compacted === undefined || header.kind !== 'batch') return 0;
  const isCompressed = payload[MAGIC_AT] === MAGIC && (payload[CODEC_AT]! & CODEC_BITS) !== 0;
  return isCompressed ? Math.max(0, header.payloadBytes - payload.length - COMPACTED_PREFIX_BYTES) : 0;
}
