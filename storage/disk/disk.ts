/**
 * The interface between the log and a disk. Three implementations run the same tests: NodeDisk (node:fs), MemoryDisk
 * (no disk), and the model disk of the tests, which forgets what was not flushed.
 *
 * Paths are separated by '/'. Each method says what is durable. Anything else may exist after a crash as a whole, as
 * any subset of its 4 KiB pages, or not at all. Failures are StorageErrors: FULL when the disk accepts no writes, IO
 * for the rest. No memory maps are used, since a failed read would then be a signal and not an error.
 */
import type { StorageError } from './errors.ts';

export interface DirectoryItem {
  readonly name: string;
  readonly kind: 'file' | 'directory';
}

export type OpenMode =
  /** The file exists and is only read. */
  | 'read'
  /** The file exists and is read and written. */
  | 'write'
  /** The file must not exist. Its directory entry is durable after syncDirectory. */
  | 'create';

/** The thread that makes the system calls of a write. With 'main', the process is blocked until they return. */
export type WriteThread = 'pool' | 'main';

export interface Disk {
  /**
   * Whether the disk has the rules of Windows: rename() neither replaces an open file nor moves a directory with one,
   * and a removed file may keep its name until it is closed. A call waits for some seconds, and then throws InUseError.
   */
  readonly pinsOpenFiles?: boolean | undefined;
  /** Opens a file. IO with cause ENOENT when it is missing, or EEXIST when 'create' finds one. Files get mode 0600. The
   *  hint only affects speed: 'durable-writes' is for files that mostly use writeDurable. */
  open(path: string, mode: OpenMode, hint?: 'durable-writes'): Promise<File>;
  /** Returns the kind and size, or undefined when the path does not exist. */
  stat(path: string): Promise<{ readonly kind: 'file' | 'directory'; readonly bytes: number } | undefined>;
  /** Lists the direct children in name order. Fails with IO when the directory is missing. */
  list(path: string): Promise<DirectoryItem[]>;
  /** Creates a directory and its parents, mode 0700, if they do not exist. Durable after syncDirectory of the
   *  parents. */
  makeDirectory(path: string): Promise<void>;
  /** Removes an empty directory. Durable after syncDirectory of its parent. */
  removeDirectory(path: string): Promise<void>;
  /** Removes a file. Open handles continue to work. Durable after syncDirectory. */
  remove(path: string): Promise<void>;
  /** Renames a file or directory within one directory. Replaces a file atomically: after a crash there is the old one
   *  or the new. Durable after syncDirectory. */
  rename(from: string, to: string): Promise<void>;
  /** Makes creations, renames and removals in this directory durable. */
  syncDirectory(path: string): Promise<void>;
  space(path: string): Promise<{ readonly freeBytes: number; readonly totalBytes: number }>;
  /** Takes a lock until it is released or the process ends. LOCKED with the holder's pid while another living process
   *  has it. Resolves when no earlier holder writes any more. `onLost` is called when the lock was deleted or taken:
   *  nothing may be written after that. */
  lock(path: string, onLost: (error: StorageError) => void): Promise<DiskLock>;
}

/** The user and group that own a file. */
export interface FileOwner {
  readonly uid: number;
  readonly gid: number;
}

export interface DiskLock {
  release(): Promise<void>;
}

/**
 * An open file. Reads may run at any time. The caller issues writes to one file one after the other, except for zeros
 * past the end of a frame (preallocation.ts). All of them state their position.
 */
export interface File {
  bytes(): Promise<number>;
  /** Fills `into` from `position` on. Resolves with the number of bytes read, which is smaller only at the end of the
   *  file. */
  read(position: number, into: Uint8Array): Promise<number>;
  /** Writes all chunks back to back, or fails. They must not change until it resolves. Not durable before
   *  flush(). */
  write(position: number, chunks: readonly Uint8Array[]): Promise<void>;
  /**
   * Like write(), but durable when it resolves, with the file size that it needs. Earlier write() calls may still not
   * be durable. At most CHUNKS_MAX chunks, so that it is one system call and one flush. The thread, by default
   * the pool, only affects speed.
   */
  writeDurable(position: number, chunks: readonly Uint8Array[], thread?: WriteThread): Promise<void>;
  /** Truncates the file, or extends it with zeros. Not durable before flush(). */
  setBytes(bytes: number): Promise<void>;
  /** Makes everything written so far durable, including the size. */
  flush(): Promise<void>;
  close(): Promise<void>;
}

export type ReadableFile = Pick<File, 'bytes' | 'read' | 'close'>;

/** Maximum number of buffers in one vectored write (IOV_MAX of Linux). */
export const CHUNKS_MAX = 1024;

/** An interrupted write ends between pages of this size. */
export const PAGE_BYTES = 4096;

export function joinPath(directory: string, name: string): string {
  return directory.endsWith('/') ? directory + name : `${directory}/${name}`;
}

/** @param path Is absolute, or has a slash. */
export function parentPath(path: string): string {
  const cut = path.lastIndexOf('/');
  return cut <= 0 ? '/' : path.slice(0, cut);
}

export function baseName(path: string): string {
  return path.slice(path.lastIndexOf('/') + 1);
}

export function totalBytes(chunks: readonly Uint8Array[]): number {
  let total = 0;
  for (const chunk of chunks) total += chunk.length;
  return total;
}
