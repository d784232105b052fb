/**
 * The one way to open a segment for reading. Plain and packed files have the same name, and packing may replace one by
 * the other at any moment, so the file itself says which it is.
 */
import type { Disk, ReadableFile } from '../disk/disk.ts';
import { readOrNothing } from '../disk/file-window.ts';
import { HandleCache } from '../disk/handle-cache.ts';
import type { ByteCount } from '../types.ts';
import { BlockCache } from './block-cache.ts';
import { PackedFile } from './packed-file.ts';
import { decodePackedHeader, type PackedHeader, packedFileBytes, TRAILER_BYTES } from './packed-format.ts';
import { encodeSegmentHeader, isHeaderOf, SEGMENT_HEADER_BYTES } from './segment-header.ts';
import { segmentIdIn } from './stored-segment.ts';

/** Cache size for the unpacked blocks of all readers of a data directory. */
const SHARED_CACHE_BYTES: ByteCount = 32 * 1024 * 1024;
/** Cache size for the unpacked blocks of one sequential pass, which must not evict those of readers. */
const PASS_CACHE_BYTES: ByteCount = 256 * 1024;

/** The open segments of a data directory. */
export function segmentHandles(disk: Disk, openMax: number): HandleCache {
  const cache = new BlockCache(SHARED_CACHE_BYTES);
  return new HandleCache(
    { pinsOpenFiles: disk.pinsOpenFiles, open: (path) => openSegment(disk, path, cache) },
    openMax,
  );
}

/** Opens a segment, runs `read` on it, and closes it. */
export async function withSegment<T>(disk: Disk, path: string, read: (file: ReadableFile) => Promise<T>): Promise<T> {
  const file = await openSegment(disk, path);
  try {
    return await read(file);
  } finally {
    await file.close();
  }
}

/**
 * A PackedFile for a packed segment, else the file as it is. That includes a header of an unknown version or layout,
 * which decodeSegmentHeader() then refuses.
 */
export async function openSegment(disk: Disk, path: string, cache?: BlockCache): Promise<ReadableFile> {
  return (await openWithFirstPage(disk, path, cache)).file;
}

interface OpenedSegment {
  readonly file: ReadableFile;
  /** The first page of the plain segment, which saves recovery a read of each file. */
  readonly firstPage: Uint8Array;
  /** The file was opened as plain, but a copy of the header that could say otherwise was unreadable. */
  readonly mayBePacked: boolean;
}

/** Like openSegment(), but also returns what recovery needs to know about the header. */
export async function openWithFirstPage(
  disk: Disk,
  path: string,
  cache: BlockCache = new BlockCache(PASS_CACHE_BYTES),
): Promise<OpenedSegment> {
  const file = await disk.open(path, 'read');
  try {
    const firstPage = await readOrNothing(file, 0, SEGMENT_HEADER_BYTES);
    const header = await findPackedHeader(file, path, firstPage);
    if (header === undefined || header === 'unreadable') return { file, firstPage, mayBePacked: header !== undefined };
    const packed = new PackedFile({ file, path, header, diskBytes: await file.bytes() }, cache);
    return { file: packed, firstPage: encodeSegmentHeader(header), mayBePacked: false };
  } catch (error) {
    await file.close();
    throw error;
  }
}

/**
 * A packed file whose first page is damaged must not count as plain, or a start would write into it. The trailer is
 * used only in that case, because the end of a plain file may be a record with any content.
 */
async function findPackedHeader(
  file: ReadableFile,
  path: string,
  start: Uint8Array,
): Promise<PackedHeader | 'unreadable' | undefined> {
  if (isHeaderOf(path, start)) return decodePackedHeader(start, path);
  const diskBytes = await file.bytes();
  const trailer = await readOrNothing(file, Math.max(0, diskBytes - TRAILER_BYTES), TRAILER_BYTES);
  const copy = decodePackedHeader(trailer, path);
  if (copy?.segmentId === segmentIdIn(path) && packedFileBytes(copy) === diskBytes) return copy;
  return diskBytes > 0 && (start.length === 0 || trailer.length === 0) ? 'unreadable' : undefined;
}
