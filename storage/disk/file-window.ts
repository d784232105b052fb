/**
 * A sliding view of a file for sequential readers: it reads large chunks, and the caller examines them in place.
 * Without `scratch`, entries are views of a buffer that is never overwritten.
 */

import type { ByteCount } from '../types.ts';
import { type File, PAGE_BYTES } from './disk.ts';
import { isUnreadable, withSecondTry } from './errors.ts';

export const WINDOW_BYTES: number = 1024 * 1024;

export interface WindowOptions {
  /** Size of one read, unless the caller needs more at once. */
  readonly windowBytes?: ByteCount;
  /**
   * Whether everything up to `end` was flushed. Then pages that the disk cannot read are replaced by FILLER, which
   * fails every check. So they count as damage, and the intact data around them can be read. Otherwise the error goes
   * to the caller: an unreadable page must not count as a torn end, which would be cut.
   */
  readonly isProven: boolean;
  /**
   * Memory that each read overwrites, instead of allocating a buffer. It has an ArrayBuffer of its own, and is replaced
   * when it is too small. V8 counts discarded buffers towards its next full collection.
   */
  readonly scratch?: Uint8Array | undefined;
}

/** A `scratch` that the first read replaces by one of the size that it needs. */
export const LAZY_SCRATCH: Uint8Array = new Uint8Array(0);

/** No valid magic, length or version begins with this byte. */
const FILLER = 0xee;

/** The bytes at `position`; none when the disk cannot read them, so that they fail every check. */
export async function readOrNothing(
  file: Pick<File, 'read'>,
  position: ByteCount,
  length: ByteCount,
): Promise<Uint8Array> {
  const bytes = new Uint8Array(length);
  try {
    return bytes.subarray(0, await withSecondTry(() => file.read(position, bytes)));
  } catch (error) {
    if (isUnreadable(error)) return bytes.subarray(0, 0);
    throw error;
  }
}

export class FileWindow {
  readonly #file: Pick<File, 'read'>;
  /** Exclusive end of the view. Nothing after it is read. */
  readonly end: ByteCount;
  #start = 0;
  bytes: Uint8Array = new Uint8Array(0);
  view: DataView = new DataView(this.bytes.buffer);

  readonly #windowBytes: ByteCount;
  readonly #isProven: boolean;
  #scratch: Uint8Array | undefined;

  constructor(file: Pick<File, 'read'>, end: ByteCount, options: WindowOptions) {
    const { windowBytes = WINDOW_BYTES, isProven, scratch } = options;
    this.#file = file;
    this.end = end;
    this.#windowBytes = windowBytes;
    this.#isProven = isProven;
    this.#scratch = scratch;
  }

  /** Offset of `position` within `bytes`. */
  at(position: ByteCount): number {
    return position - this.#start;
  }

  /** Whether [position, position + length), as far as the end allows, is in memory. Saves an await per entry. */
  has(position: ByteCount, length: ByteCount): boolean {
    const to = Math.min(position + length, this.end);
    return position >= this.#start && to <= this.#start + this.bytes.length;
  }

  /** Makes [position, position + length) available, as far as the end allows. */
  async load(position: ByteCount, length: ByteCount): Promise<void> {
    if (this.has(position, length)) return;
    const wanted = Math.min(Math.max(length, this.#windowBytes), Math.max(0, this.end - position));
    // The buffer does not come from the pool, and is limited to what was read, so that no old memory leaks.
    if (this.#scratch !== undefined && this.#scratch.length < wanted) this.#scratch = Buffer.allocUnsafeSlow(wanted);
    const bytes = this.#scratch?.subarray(0, wanted) ?? Buffer.allocUnsafeSlow(wanted);
    const count = await this.#read(position, bytes);
    this.#start = position;
    this.bytes = new Uint8Array(bytes.buffer, 0, count);
    this.view = new DataView(bytes.buffer, 0, count);
  }

  async #read(position: ByteCount, into: Uint8Array): Promise<number> {
    try {
      return await this.#file.read(position, into);
    } catch (error) {
      if (!this.#isProven || !isUnreadable(error)) throw error;
      return readByPage(this.#file, position, into);
    }
  }
}

/**
 * Reads a small file, in which unreadable pages count as damage, so that a copy in another page can be used.
 * @throws StorageError IO if no page is readable: the whole disk may be away, which says nothing about the file.
 */
export async function readAroundBadPages(file: Pick<File, 'read'>, into: Uint8Array): Promise<Uint8Array> {
  try {
    return into.subarray(0, await file.read(0, into));
  } catch (error) {
    if (!isUnreadable(error)) throw error;
    const bytes = into.subarray(0, await readByPage(file, 0, into));
    if (bytes.every((byte) => byte === FILLER)) throw error;
    return bytes;
  }
}

/** One bad sector fails a whole read, so the other pages are read one by one. */
async function readByPage(file: Pick<File, 'read'>, position: ByteCount, into: Uint8Array): Promise<number> {
  let done = 0;
  while (done < into.length) {
    const at = position + done;
    const page = into.subarray(done, done + PAGE_BYTES - (at % PAGE_BYTES));
    try {
      const count = await file.read(at, page);
      done += count;
      if (count < page.length) break;
    } catch (error) {
      if (!isUnreadable(error)) throw error;
      page.fill(FILLER);
      done += page.length;
    }
  }
  return done;
}
