/**
 * Passes over the entries in a window of a segment by their unchecked fields. Invariant: a position from here is only a
 * hint, and an entry is returned only after its header and its payload have passed their checksums.
 */
import type { ByteCount, GroupId, LogEntry, LogIndex, Offset } from '../types.ts';
import { ENTRY_PROBE_BYTES, entryWith, fieldAt, parseEntryHeader, storedBytesAt } from './format.ts';
import { FRAME_HEADER_BYTES, FRAME_MAGIC } from './frame.ts';
import type { SkimmedEntry, Waypoint } from './waypoints.ts';

/** The bytes that are needed to pass an entry or a frame header. */
export const SKIMMED_BYTES: ByteCount = Math.max(ENTRY_PROBE_BYTES, FRAME_HEADER_BYTES);
/** The largest entry that is picked. A larger one holds the records of many readers, who share its read. */
export const PICKED_BYTES_MAX: ByteCount = 4 * 1024;

/** The bytes [from, to) of a buffer, which begin with the entry `start`. */
export interface SkimWindow {
  readonly bytes: Uint8Array;
  readonly view: DataView;
  readonly from: number;
  readonly to: number;
  readonly start: Waypoint;
}

/** Lists the entries of a window. */
export function entriesIn({ view, from, to, start }: SkimWindow): SkimmedEntry[] {
  const entries: SkimmedEntry[] = [];
  for (let at = from; at + SKIMMED_BYTES <= to;) {
    if (view.getUint32(at + 4, true) === FRAME_MAGIC) {
      at += FRAME_HEADER_BYTES;
      continue;
    }
    const nextOffset = fieldAt(view, at, 'nextOffset');
    if (nextOffset === undefined) break;
    const position = start.position + at - from;
    const size = storedBytesAt(view, at);
    entries.push({ index: start.index + entries.length, position, nextOffset, end: position + size });
    at += size;
  }
  return entries;
}

/** Adds copies of the small and intact entries that hold the offsets to `picked`. @param offsets Are ascending. */
export function pickEntries(
  window: SkimWindow,
  groupId: GroupId,
  offsets: readonly Offset[],
  picked: LogEntry[],
): void {
  const { view, to } = window;
  let index = window.start.index;
  let next = 0;
  for (let at = window.from; next < offsets.length && at + SKIMMED_BYTES <= to;) {
    if (view.getUint32(at + 4, true) === FRAME_MAGIC) {
      at += FRAME_HEADER_BYTES;
      continue;
    }
    const nextOffset = fieldAt(view, at, 'nextOffset');
    if (nextOffset === undefined) return;
    const size = storedBytesAt(view, at);
    if (offsets[next]! < nextOffset) {
      const entry = size <= PICKED_BYTES_MAX && at + size <= to ? copyAt(window, at, size, index) : undefined;
      if (entry?.header.groupId === groupId) picked.push(entry);
      while (next < offsets.length && offsets[next]! < nextOffset) next += 1;
    }
    at += size;
    index += 1;
  }
}

function copyAt({ bytes, view, to }: SkimWindow, at: number, size: ByteCount, index: LogIndex): LogEntry | undefined {
  const header = parseEntryHeader(bytes, view, at, to);
  if (typeof header === 'string' || header.index !== index) return undefined;
  // Small buffers share slabs. The plain view makes its own views cheaper than those of a Buffer.
  const { buffer, byteOffset } = Buffer.allocUnsafe(size);
  const copy = new Uint8Array(buffer, byteOffset, size);
  copy.set(bytes.subarray(at, at + size));
  const entry = entryWith(header, copy, 0, size);
  return typeof entry === 'string' ? undefined : entry;
}
