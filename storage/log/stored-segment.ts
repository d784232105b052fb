/** Two views of a segment: StoredSegment for readers, SegmentInfo for retention and compaction. */
import { baseName, joinPath } from '../disk/disk.ts';
import type { ByteCount, EntryHeader, LogIndex, Ms, Offset } from '../types.ts';
import type { SegmentSummary } from './footer.ts';
import type { IndexTable } from './index-table.ts';

export interface StoredSegment extends SegmentSummary {
  readonly path: string;
  /** Size of the plain file, including the footer. */
  readonly fileBytes: ByteCount;
  /** Size of the file if it is packed. */
  readonly packedBytes?: ByteCount | undefined;
  /** The sparse index, if it is in memory, as that of the active segment is. */
  readonly marks: IndexTable | undefined;
  readonly isSealed: boolean;
}

const NAME = /^(\d{16})\.segment$/;

export function segmentPath(directory: string, segmentId: number): string {
  return joinPath(directory, `${String(segmentId).padStart(16, '0')}.segment`);
}

/** The id in a segment file's name, or undefined for any other file. */
export function segmentIdOf(name: string): number | undefined {
  const match = NAME.exec(name);
  return match === null ? undefined : Number(match[1]);
}

/** The id in the path of a segment, or of its temporary copy. */
export function segmentIdIn(path: string): number {
  return Number.parseInt(baseName(path), 10);
}

export interface SegmentInfo {
  readonly firstIndex: LogIndex;
  readonly lastIndex: LogIndex;
  readonly firstOffset: Offset;
  readonly nextOffset: Offset;
  /** Plain size, which is the same whether or not the segment is packed, or its batches are compressed. */
  readonly bytes: ByteCount;
  /** The part of `bytes` that compressed batches do not take in the file. */
  readonly savedBytes: ByteCount;
  /** Size of the file if it is packed. */
  readonly packedBytes?: ByteCount | undefined;
  /** Append time of the first entry; for a sealed segment a lower bound. */
  readonly firstAppendTimeMs: Ms;
  readonly lastAppendTimeMs: Ms;
  readonly isSealed: boolean;
}

/** Describes a segment as if it also held the entries from `first` to `last`. */
export function extendedInfo(
  info: SegmentInfo,
  first: EntryHeader,
  last: EntryHeader,
  added: Pick<SegmentInfo, 'bytes' | 'savedBytes'>,
): SegmentInfo {
  return {
    ...info,
    lastIndex: last.index,
    nextOffset: last.baseOffset + last.recordCount,
    bytes: info.bytes + added.bytes,
    savedBytes: info.savedBytes + added.savedBytes,
    firstAppendTimeMs: first.index === info.firstIndex ? first.appendTimeMs : info.firstAppendTimeMs,
    lastAppendTimeMs: last.appendTimeMs,
  };
}

export function infoOf({
  before,
  last,
  marks,
  isSealed,
  fileBytes,
  packedBytes,
  dataEnd,
  savedBytes = 0,
}: Omit<StoredSegment, 'path' | 'segmentId' | 'frames' | 'termRuns'>): SegmentInfo {
  return {
    firstIndex: before.index + 1,
    lastIndex: last.index,
    firstOffset: before.nextOffset,
    nextOffset: last.nextOffset,
    bytes: (isSealed ? fileBytes : dataEnd) + savedBytes,
    savedBytes,
    packedBytes,
    firstAppendTimeMs: marks?.marks[0]?.appendTimeMs ?? before.appendTimeMs,
    lastAppendTimeMs: last.appendTimeMs,
    isSealed,
  };
}
