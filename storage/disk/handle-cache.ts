/**
 * Open files for reading, limited in number for a whole data directory. Beyond the limit, the least recently used file
 * without readers is closed. A removed file is dropped; its current readers finish first.
 */

import assert from 'node:assert/strict';
import { type Disk, parentPath, type ReadableFile } from './disk.ts';
import { isOutOfHandles } from './errors.ts';

interface Opener extends Pick<Disk, 'pinsOpenFiles'> {
  open(path: string, mode: 'read'): Promise<ReadableFile>;
}

interface Handle {
  readonly opening: Promise<ReadableFile>;
  /** Number of current readers. */
  users: number;
  /** The file was dropped while in use, so the last reader closes it. */
  isDropped: boolean;
}

export class HandleCache {
  readonly #disk: Opener;
  readonly #openMax: number;
  /** The open files by path, least recently used first. */
  readonly #handles = new Map<string, Handle>();
  /** The renames that reads wait for, by the path of the file or directory. They never reject. */
  readonly #renames = new Map<string, Promise<unknown>>();
  #isClosed = false;

  constructor(disk: Opener, openMax: number) {
    assert(openMax >= 1, `open handles: ${openMax}`);
    this.#disk = disk;
    this.#openMax = openMax;
  }

  get size(): number {
    return this.#handles.size;
  }

  /** Runs `read` on the file. The handle stays open until it settles. */
  async use<T>(path: string, read: (file: ReadableFile) => Promise<T>): Promise<T> {
    const handle = this.#take(path);
    try {
      return await read(await handle.opening);
    } catch (error) {
      // A failed open must not be remembered.
      if (this.#handles.get(path) === handle && (await isRejected(handle.opening))) this.#handles.delete(path);
      throw error;
    } finally {
      handle.users--;
      if (handle.isDropped && handle.users === 0) await close(handle);
      if (this.#isClosed) await this.drop(path);
    }
  }

  /** Drops a file, because it was removed or replaced. */
  async drop(path: string): Promise<void> {
    const handle = this.#handles.get(path);
    if (handle === undefined) return;
    this.#handles.delete(path);
    handle.isDropped = true;
    if (handle.users === 0) await close(handle);
  }

  /** Drops all files of a directory. */
  async dropIn(directory: string): Promise<void> {
    for (const path of [...this.#handles.keys()]) if (parentPath(path) === directory) await this.drop(path);
  }

  /**
   * Runs a rename that replaces the file at `path`, or moves the directory at `path`. If the disk pins open files, they
   * are dropped first, and new reads wait. The disk itself waits for the reads in flight.
   */
  renaming(path: string, rename: () => Promise<void>): Promise<void> {
    if (!this.#disk.pinsOpenFiles) return rename();
    const dropped = [...this.#handles.keys()].filter((file) => file === path || parentPath(file) === path);
    const renaming = Promise.all(dropped.map((file) => this.drop(file))).then(rename);
    this.#renames.set(path, Promise.allSettled([renaming]));
    return renaming.finally(() => this.#renames.delete(path));
  }

  /** Drops all files. Reads that are running close what they open after this. */
  async closeAll(): Promise<void> {
    this.#isClosed = true;
    for (const path of [...this.#handles.keys()]) await this.drop(path);
  }

  #take(path: string): Handle {
    let handle = this.#handles.get(path);
    this.#handles.delete(path);
    handle ??= { opening: this.#open(path), users: 0, isDropped: false };
    handle.users++;
    this.#handles.set(path, handle);
    if (this.#handles.size > this.#openMax) this.#evict();
    return handle;
  }

  /** When no file handle is free, closes all unused files and tries once more. */
  async #open(path: string): Promise<ReadableFile> {
    if (this.#renames.size > 0) await (this.#renames.get(path) ?? this.#renames.get(parentPath(path)));
    try {
      return await this.#disk.open(path, 'read');
    } catch (error) {
      if (!isOutOfHandles(error)) throw error;
      const idle = [...this.#handles].filter(([, { users }]) => users === 0);
      for (const [other] of idle) await this.drop(other);
      return this.#disk.open(path, 'read');
    }
  }

  #evict(): void {
    for (const [path, handle] of this.#handles) {
      if (handle.users > 0) continue;
      this.#handles.delete(path);
      // Nothing can be lost when closing a file that was only read.
      void close(handle).catch(() => undefined);
      return;
    }
  }
}

async function close(handle: Handle): Promise<void> {
  if (await isRejected(handle.opening)) return;
  await (await handle.opening).close();
}

async function isRejected(opening: Promise<ReadableFile>): Promise<boolean> {
  return opening.then(
    () => false,
    () => true,
  );
}
