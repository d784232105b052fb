/**
 * A file in the data directory that is removed when the disk has no free byte left. Freeing space takes some space
 * first: the entry of a trim after the entries that were accepted before, a snapshot, a manifest. The file is filled
 * with bytes, since an empty file reserves nothing.
 *
 * Its content and size mean nothing, so a crash at any moment is harmless: the next start fills it again.
 */

import type { ByteCount } from '../types.ts';
import { type Disk, joinPath } from './disk.ts';
import { isStorageError } from './errors.ts';

export const RESERVE_NAME = 'reserve';
/** The smallest reserve, which is enough for the manifest of a trim. */
export const RESERVE_BYTES_MIN: ByteCount = 512 * 1024;
/** The largest fraction of a disk that the reserve may take. */
const DISK_FRACTION_MAX = 0.01;
/** This buffer is written repeatedly, which avoids allocating the full size at each start. */
const FILLING = new Uint8Array(32 * 1024).fill(0xff);
const FILLINGS: readonly Uint8Array[] = Array.from({ length: RESERVE_BYTES_MIN / FILLING.length }, () => FILLING);

export class SpaceReserve {
  readonly #disk: Disk;
  readonly #directory: string;
  readonly #path: string;
  readonly #bytesMax: ByteCount;
  /** Changes run one after the other, since several logs may find the disk full together. */
  #last: Promise<unknown> = Promise.resolve();

  constructor(disk: Disk, directory: string, bytesMax: ByteCount = RESERVE_BYTES_MIN) {
    this.#disk = disk;
    this.#directory = directory;
    this.#path = joinPath(directory, RESERVE_NAME);
    this.#bytesMax = bytesMax;
  }

  /**
   * Fills the reserve, or a small one while there is little free space. Returns false when the disk does not take it
   * although it reports free space, as with a quota.
   */
  ensure(bytesMax: ByteCount = this.#bytesMax): Promise<boolean> {
    return this.#then(() => this.#fill(bytesMax));
  }

  /** Resolves when no change is under way. */
  async settled(): Promise<void> {
    await this.#last;
  }

  /** Releases the space. Returns false when it was released before. */
  release(): Promise<boolean> {
    return this.#then(async () => {
      if ((await this.#disk.stat(this.#path)) === undefined) return false;
      await this.#disk.remove(this.#path);
      await this.#disk.syncDirectory(this.#directory);
      return true;
    });
  }

  /** Runs a change that will free space. If the disk is full, releases the reserve and runs the change again. */
  async runWithReserve(change: () => Promise<void>): Promise<void> {
    try {
      await change();
    } catch (error) {
      if (!isStorageError(error, 'FULL') || !(await this.release())) throw error;
      await change();
    }
  }

  async #fill(bytesMax: ByteCount): Promise<boolean> {
    const { freeBytes, totalBytes } = await this.#disk.space(this.#directory);
    const steps = Math.floor(Math.min(bytesMax, totalBytes * DISK_FRACTION_MAX) / RESERVE_BYTES_MIN);
    const wanted = Math.max(1, steps) * RESERVE_BYTES_MIN;
    const found = (await this.#disk.stat(this.#path))?.bytes;
    if (found !== undefined && found >= wanted) return true;
    const isRoomy = freeBytes >= 2 * wanted;
    if (found !== undefined) {
      if (!isRoomy && found >= RESERVE_BYTES_MIN) return true;
      await this.#disk.remove(this.#path);
    }
    if (isRoomy && (await this.#write(wanted))) return true;
    await this.#write(RESERVE_BYTES_MIN);
    return !isRoomy;
  }

  /** Returns false, and leaves no file, when the disk is full. */
  async #write(bytes: ByteCount): Promise<boolean> {
    const file = await this.#disk.open(this.#path, 'create');
    try {
      for (let at = 0; at < bytes; at += RESERVE_BYTES_MIN) {
        await file.write(at, FILLINGS);
        // Flush in small chunks: on some file systems, the flush of a log waits for all that other files have written.
        await file.flush();
      }
      return true;
    } catch (error) {
      if (!isStorageError(error, 'FULL')) throw error;
      await this.#disk.remove(this.#path);
      return false;
    } finally {
      await file.close();
    }
  }

  #then<T>(change: () => Promise<T>): Promise<T> {
    const next = this.#last.then(change);
    // The caller gets the error. The next change starts from what is on disk.
    this.#last = next.catch(() => undefined);
    return next;
  }
}
