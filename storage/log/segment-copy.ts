/**
 * Writes a packed copy of a sealed segment to '<name>.new', and checks the copy. The caller renames it. Frames and
 * entries keep their bytes and positions. Header and footer are created again, so a copy also repairs those.
 *
 * Until the rename nothing refers to the copy, and recovery removes it.
 */
import type { Disk, File, ReadableFile } from '../disk/disk.ts';
import { isUnreadable, StorageError } from '../disk/errors.ts';
import { FileWindow, LAZY_SCRATCH } from '../disk/file-window.ts';
import { temporaryOf } from '../disk/small-file.ts';
import type { ByteCount } from '../types.ts';
import { itemBytesAt, SIZE_PROBE_BYTES } from './fold.ts';
import { encodeFooter, readFooter, type SegmentSummary } from './footer.ts';
import { frameSeed } from './frame.ts';
import { IndexTable, type Mark } from './index-table.ts';
import { withSegment } from './open-segment.ts';
import { PackedFile } from './packed-file.ts';
import {
  BLOCK_BYTES,
  BLOCK_BYTES_MAX,
  blockCount,
  blockStart,
  encodeBlock,
  encodePackedHeader,
  encodeTable,
  TRAILER_BYTES,
} from './packed-format.ts';
import { hasOwnHeader, type LogIdentity, SEGMENT_HEADER_BYTES } from './segment-header.ts';
import { scanProven } from './segment-scan.ts';

/** Size of one read. */
const CHUNK_BYTES: ByteCount = BLOCK_BYTES;
/** The copy is flushed whenever this much was written, so that no large flush delays those of appends. */
const FLUSH_BYTES: ByteCount = 256 * 1024;

export interface SegmentCopy {
  readonly disk: Disk;
  readonly own: LogIdentity;
  readonly segment: SegmentSummary & { readonly path: string };
  /** The open segment, plain or packed. */
  readonly source: ReadableFile;
  /** Wraps each change of the disk. Absent: they run as they are. */
  readonly writing?: <T>(write: () => Promise<T>) => Promise<T>;
  /** Called after each read with its size in plain bytes. The copy continues when it resolves. */
  readonly throttle?: (bytes: ByteCount) => Promise<void>;
}

export interface CopySizes {
  readonly plainBytes: ByteCount;
  readonly diskBytes: ByteCount;
}

/**
 * Writes the copy, flushes it and reads it back. After an error the caller removes it.
 * @throws StorageError CORRUPT when the segment is damaged, or the copy reads back with other bytes.
 */
export async function copySegment(copy: SegmentCopy): Promise<CopySizes> {
  const { disk, own, segment, writing = (write) => write() } = copy;
  const source = throttled(copy.source, copy);
  const footer = Buffer.concat(encodeFooter(segment, await marksOf(source, copy), own.diskUuid));
  const path = temporaryOf(segment.path);
  await writing(() => removeCopy(disk, segment.path));
  const file = await writing(() => disk.open(path, 'create'));
  const target = new Appender(file, writing);
  try {
    const data = new FileWindow(source, segment.dataEnd, {
      windowBytes: CHUNK_BYTES,
      isProven: true,
      scratch: LAZY_SCRATCH,
    });
    const header = await writePacked(target, data, footer, copy);
    await target.finish(header);
  } finally {
    await file.close();
  }
  await withSegment(disk, path, (written) => assertReadsBack(written, copy));
  return { plainBytes: segment.dataEnd + footer.length, diskBytes: target.end };
}

/** Removes the copy of the segment at `path`, if there is one. */
export async function removeCopy(disk: Disk, path: string): Promise<void> {
  if ((await disk.stat(temporaryOf(path))) !== undefined) await disk.remove(temporaryOf(path));
}

/** Whether a packed file has damage that a copy repairs: in its header, block table, trailer or footer. */
export async function needsRepacking(
  file: PackedFile,
  { own, segment }: Pick<SegmentCopy, 'own' | 'segment'>,
): Promise<boolean> {
  if ((await file.findDerivedDamage()) !== undefined) return true;
  return !(await hasOwnHeader({ own }, file, segment)) || (await storedMarks(file, segment)) === undefined;
}

/** Writes everything after the first page, and returns that page. */
async function writePacked(
  target: Appender,
  data: FileWindow,
  footer: Uint8Array,
  copy: SegmentCopy,
): Promise<Uint8Array> {
  const { own, segment } = copy;
  const { dataEnd } = segment;
  const sizes = { dataEnd, plainBytes: dataEnd + footer.length };
  const seed = frameSeed(own.diskUuid, segment.segmentId);
  const table: ByteCount[] = [];
  const scratch = new Uint8Array(BLOCK_BYTES_MAX);
  let nextHeader = SEGMENT_HEADER_BYTES;
  for (let block = 0; block < blockCount(sizes); block++) {
    const [position, end] = [blockStart(sizes, block), blockStart(sizes, block + 1)];
    let plain = footer.subarray(position - dataEnd, end - dataEnd);
    let firstHeader = end - position;
    if (position < dataEnd) {
      // The size of the last header of this block may be in the next one.
      const loaded = await load(data, position, Math.min(end + SIZE_PROBE_BYTES, dataEnd), copy);
      plain = loaded.subarray(0, end - position);
      firstHeader = Math.min(nextHeader, end) - position;
      while (nextHeader < end) {
        nextHeader += nextHeader + SIZE_PROBE_BYTES > dataEnd ? dataEnd : itemBytesAt(data.view, data.at(nextHeader));
      }
    }
    const stored = encodeBlock(plain, block, { position, firstHeader, seed }, scratch);
    table.push(stored.length);
    await target.append(stored);
  }
  const header = encodePackedHeader({ ...own, ...segment, ...sizes, tablePosition: target.end });
  await target.append(encodeTable(table));
  await target.append(header.subarray(0, TRAILER_BYTES));
  return header;
}

async function load(data: FileWindow, start: ByteCount, end: ByteCount, { segment }: SegmentCopy): Promise<Uint8Array> {
  await data.load(start, end - start);
  if (!data.has(start, end - start)) throw damaged('the segment is too short', segment.path, start);
  return data.bytes.subarray(data.at(start), data.at(end));
}

/** The sparse index from the footer, or from the entries if there is no intact footer. */
async function marksOf(source: Readable, { own, segment }: SegmentCopy): Promise<readonly Mark[]> {
  const stored = await storedMarks(source, segment);
  if (stored !== undefined) return stored;
  const table = new IndexTable();
  const { faults } = await scanProven(source, own, segment, (...found) => table.add(...found), CHUNK_BYTES);
  if (faults.length > 0) throw damaged('the segment is damaged', segment.path, faults[0]!.position);
  return table.marks;
}

/** Like readFooter(), but an unreadable footer counts as missing. */
export async function storedMarks(
  file: Readable,
  segment: SegmentCopy['segment'],
): Promise<readonly Mark[] | undefined> {
  try {
    return await readFooter(file, segment);
  } catch (error) {
    if (!isUnreadable(error)) throw error;
    return undefined;
  }
}

/** Reads the copy as recovery would. This also checks the original, whose bytes were copied unchecked. */
async function assertReadsBack(file: ReadableFile, copy: SegmentCopy): Promise<void> {
  const { own, segment } = copy;
  const { faults } = await scanProven(throttled(file, copy), own, segment, () => undefined, CHUNK_BYTES);
  if (faults.length > 0) throw damaged('the segment or its copy is damaged', segment.path, faults[0]!.position);
  if (file instanceof PackedFile && !(await needsRepacking(file, copy))) return;
  throw damaged('the copy of a segment reads back with other bytes', temporaryOf(segment.path), undefined);
}

function damaged(what: string, file: string, position: ByteCount | undefined): StorageError {
  return new StorageError('CORRUPT', what, { file, position });
}

type Readable = Pick<File, 'read' | 'bytes'>;

function throttled(file: Readable, { throttle }: SegmentCopy): Readable {
  return {
    bytes: () => file.bytes(),
    read: async (position, into) => {
      const count = await file.read(position, into);
      await throttle?.(count);
      return count;
    },
  };
}

/** Writes a file from its second page on, and the first page last. */
class Appender {
  readonly #file: File;
  readonly #writing: NonNullable<SegmentCopy['writing']>;
  #waiting: Uint8Array[] = [];
  #written: ByteCount = SEGMENT_HEADER_BYTES;
  end: ByteCount = SEGMENT_HEADER_BYTES;

  constructor(file: File, writing: NonNullable<SegmentCopy['writing']>) {
    this.#file = file;
    this.#writing = writing;
  }

  async append(bytes: Uint8Array): Promise<void> {
    this.#waiting.push(bytes);
    this.end += bytes.length;
    if (this.end - this.#written >= FLUSH_BYTES) await this.#flush();
  }

  async finish(firstPage: Uint8Array): Promise<void> {
    await this.#writing(() => this.#file.write(0, [firstPage]));
    await this.#flush();
  }

  async #flush(): Promise<void> {
    const bytes = Buffer.concat(this.#waiting);
    await this.#writing(async () => {
      await this.#file.write(this.#written, [bytes]);
      await this.#file.flush();
    });
    this.#waiting = [];
    this.#written = this.end;
  }
}
