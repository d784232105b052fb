/**
 * An entry that lost records to compaction. Its header stays as it was, byte for byte. So the entry still proves its
 * index, term, offsets, append time, producer, the checksum of its original payload, and the chain. Applying a batch
 * reads only its header, so a replica that replays compacted entries gets the same state as one that received them
 * whole. A prefix of 24 bytes precedes the header, little-endian:
 *
 *   byte  0  u32  CRC-32C over bytes 4..119: the rest of the prefix and the header. The header's own CRC cannot be
 *                 checked any more, since it covers 21 bytes of the original payload
 *         4  u32  magic, above every valid payload length and different from a frame's
 *         8  u32  bytes of the remaining payload; 0 when no record is left
 *        12  u32  CRC-32C of that payload
 *        16  u8   version, 1
 *        17  7B   reserved, 0
 *        24  96B  the header as it was appended
 *       120       the remaining payload: a batch with the same base offset and last offset delta, fewer records, and
 *                 a CRC of its own. Of a control entry, the command and the rest of the copies that it holds
 *
 * Followers receive such an entry as it is on disk.
 */
import assert from 'node:assert/strict';
import { crc32c } from '../disk/checksum.ts';
import type { CompactedPayload, EntryHeader, LogEntry } from '../types.ts';

export const COMPACTED_PREFIX_BYTES = 24;
/** 'LDC' and 0xf2 in the top byte: larger than 2^31. */
const COMPACTED_MAGIC = 0xf243_444c;
const VERSION = 1;

/** A control entry can hold copies of earlier records. */
export function mayHaveRecords({ kind }: Pick<EntryHeader, 'kind'>): boolean {
  return kind === 'batch' || kind === 'control';
}

export function isCompactedAt(view: DataView, at: number): boolean {
  return view.getUint32(at + 4, true) === COMPACTED_MAGIC;
}

/** The prefix at `at`, checked together with the `headerBytes` after it, all of which must be available. */
export function parseCompactedPrefix(
  bytes: Uint8Array,
  view: DataView,
  at: number,
  headerBytes: number,
): CompactedPayload | 'corrupt' | 'unsupported' {
  const end = at + COMPACTED_PREFIX_BYTES + headerBytes;
  if (crc32c(bytes.subarray(at + 4, end)) !== view.getUint32(at, true)) return 'corrupt';
  const reserved = bytes.subarray(at + 17, at + COMPACTED_PREFIX_BYTES);
  if (bytes[at + 16] !== VERSION || reserved.some((byte) => byte !== 0)) return 'unsupported';
  return { payloadBytes: view.getUint32(at + 8, true), payloadChecksum: view.getUint32(at + 12, true) };
}

/**
 * The entry with a smaller `payload`. The original header stays unchanged.
 * @param payload Must not change any more.
 */
export function compactEntry(entry: LogEntry, payload: Uint8Array): LogEntry {
  const { kind, payloadBytes } = entry.header;
  assert(mayHaveRecords(entry.header) && payload.length < payloadBytes, `${payload.length} bytes left of a ${kind}`);
  const prefixed = entry.header.compacted === undefined ? 0 : COMPACTED_PREFIX_BYTES;
  const appended = entry.headerBytes.subarray(prefixed);
  const headerBytes = new Uint8Array(COMPACTED_PREFIX_BYTES + appended.length);
  const view = new DataView(headerBytes.buffer);
  const payloadChecksum = crc32c(payload);
  view.setUint32(4, COMPACTED_MAGIC, true);
  view.setUint32(8, payload.length, true);
  view.setUint32(12, payloadChecksum, true);
  view.setUint8(16, VERSION);
  headerBytes.set(appended, COMPACTED_PREFIX_BYTES);
  view.setUint32(0, crc32c(headerBytes.subarray(4)), true);
  const compacted = { payloadBytes: payload.length, payloadChecksum };
  return { header: { ...entry.header, compacted }, headerBytes, payload };
}
