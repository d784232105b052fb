/**
 * A batch that arrived compressed is stored like a compacted one. Invariant: size, checksum and chain in the entry's
 * header describe the plain batch, and the payload expands to exactly that batch. Each expansion checks this. An entry
 * that loses records gets a plain payload, which fits because it is smaller than the header says.
 *
 * Crash safety: the leader chooses the form once, before it encodes the entry. From then on, the entry is flushed,
 * journaled, replicated, scrubbed and repaired like any other, under the checksum of its stored bytes. It needs no
 * second write, and applying it reads only its header. Expansions exist only in memory, until a rewrite replaces a
 * whole segment atomically.
 */
import { crc32c, type LogEntry, StorageError } from '../../storage/index.ts';
import {
  type Arrival,
  claimedBytesOf,
  codecIn,
  type Expansion,
  expanded,
  recordsCrcOf,
} from '../protocol/compressed-batch.ts';
import { LogError, readBatchHeader } from '../protocol/index.ts';

type Entry = Pick<LogEntry, 'header' | 'payload'>;

/** A smaller saving is not worth an expansion for each reader of plain batches. */
const SAVED_BYTES_MIN = 512;
const RATIO_MIN = 1.25;
/** Bounds the growth of a segment whose batches lose records, and the work for a chunk that is read from it. */
export const RATIO_MAX = 32;

/** Whether the compressed form of a batch should replace the plain form. */
export function isWorthKeeping(forms: Arrival | Expansion): boolean {
  const { compressed, recordsCrc, isPortable } = forms;
  const head = 'head' in forms ? forms.head : forms.plain;
  const plainBytes = claimedBytesOf(head);
  const ratio = plainBytes / compressed.length;
  const isInRange = plainBytes - compressed.length >= SAVED_BYTES_MIN && ratio >= RATIO_MIN && ratio <= RATIO_MAX;
  return isPortable && isInRange && recordsCrcOf(head, crc32c) === recordsCrc;
}

export function isCompressed({ header, payload }: Entry): boolean {
  return header.compacted !== undefined && header.kind === 'batch' && codecIn(payload) !== 0;
}

export function hasLostRecords(entry: Entry): boolean {
  return entry.header.compacted !== undefined && !isCompressed(entry);
}

/** Returns the payload of an entry, expanded if it is compressed. @throws StorageError CORRUPT */
export function plainOf(entry: Entry): Uint8Array {
  if (!isCompressed(entry)) return entry.payload;
  const { payloadBytes, payloadChecksum, index } = entry.header;
  try {
    const plain = expanded(entry.payload, payloadBytes, crc32c);
    if (plain.length === payloadBytes && readBatchHeader(plain).crc === payloadChecksum) return plain;
  } catch (error) {
    if (!LogError.is(error)) throw error;
    throw new StorageError('CORRUPT', `a stored batch cannot be expanded: ${error.message}`, { index });
  }
  throw new StorageError('CORRUPT', 'a stored batch expands to other bytes than were appended', { index });
}
