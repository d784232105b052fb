/**
 * The real disk. In this folder only this file, windows.ts and those of the lock use node:fs.
 *
 * On Linux a file with the hint 'durable-writes' is opened with O_DSYNC: one pwritev then writes and flushes, in one
 * system call. Other files, and other systems (for development), use write and fdatasync. Every
 * write goes through writeAll, which checks counts: on a full disk libuv reports a short write only by its count.
 * Nothing is repeated after a failed flush; the caller ends the process.
 */
import assert from 'node:assert/strict';
import fs from 'node:fs';
import { dirname } from 'node:path';
import {
  CHUNKS_MAX,
  type DirectoryItem,
  type Disk,
  type DiskLock,
  type File,
  type FileOwner,
  type OpenMode,
  PAGE_BYTES,
  parentPath,
  totalBytes,
  type WriteThread,
} from './disk.ts';
import { diskError, InUseError, isOutOfHandles, StorageError } from './errors.ts';
import { acquireLock, lockHolder } from './lock.ts';
import { IS_WINDOWS, isRefused, syncFolder, whileInUse } from './windows.ts';

const IS_LINUX = process.platform === 'linux';

function hasCode(error: unknown, code: string): boolean {
  return (error as NodeJS.ErrnoException | undefined)?.code === code;
}

type Done<T> = (error: NodeJS.ErrnoException | null, value: T) => void;

/** Wraps one call of the callback API in a promise. An error contains the action and the file. */
function call<T>(action: string, file: string, start: (done: Done<T>) => void): Promise<T> {
  return new Promise((resolve, reject) => {
    start((error, value) => (error ? reject(diskError(error, action, file)) : resolve(value)));
  });
}

/** Like call(), for a call that takes a name. Windows refuses those while another program has the file open. */
function callByName<T>(action: string, file: string, start: (done: Done<T>) => void): Promise<T> {
  if (!IS_WINDOWS) return call(action, file, start);
  return whileInUse(() => call(action, file, start)).catch((error: StorageError) => {
    throw isRefused(error) ? new InUseError(action, file, error.cause) : error;
  });
}

/** Like call(), for the synchronous API. */
async function callSync<T>(action: string, file: string, run: () => T): Promise<T> {
  try {
    return run();
  } catch (error) {
    throw diskError(error, action, file);
  }
}

/** The system calls of a durable write. */
interface WriteCalls {
  writev(fd: number, path: string, chunks: readonly Uint8Array[], position: number): Promise<number>;
  fdatasync(fd: number, path: string): Promise<void>;
}

const WRITE_CALLS: Readonly<Record<WriteThread, WriteCalls>> = {
  pool: {
    writev: (fd, path, chunks, position) => call('write', path, (done) => fs.writev(fd, chunks, position, done)),
    fdatasync: (fd, path) => call('fdatasync', path, (done) => fs.fdatasync(fd, (error) => done(error, undefined))),
  },
  main: {
    writev: (fd, path, chunks, position) => callSync('write', path, () => fs.writevSync(fd, chunks, position)),
    fdatasync: (fd, path) => callSync('fdatasync', path, () => fs.fdatasyncSync(fd)),
  },
};

/** Writes all chunks at `position`, continues after a short count, and checks the total. */
async function writeAll(
  calls: WriteCalls,
  fd: number,
  path: string,
  position: number,
  chunks: readonly Uint8Array[],
): Promise<void> {
  let left = chunks;
  let at = position;
  while (left.length > 0) {
    const part = left.slice(0, CHUNKS_MAX);
    const wanted = totalBytes(part);
    const written = await calls.writev(fd, path, part, at);
    if (written === 0 && wanted > 0)
      throw new StorageError('IO', 'write failed: no bytes were written', { file: path, position: at });
    at += written;
    left = written === wanted ? left.slice(part.length) : afterBytes(left, written);
  }
  const end = position + totalBytes(chunks);
  if (at !== end) assert.fail(`wrote up to ${at} instead of ${end}`);
}

/** The chunks without their first `count` bytes. */
function afterBytes(chunks: readonly Uint8Array[], count: number): Uint8Array[] {
  let skip = count;
  let first = 0;
  while (first < chunks.length && chunks[first]!.length <= skip) skip -= chunks[first++]!.length;
  const rest = chunks.slice(first);
  if (skip > 0) rest[0] = rest[0]!.subarray(skip);
  return rest;
}

let openFiles = 0;

class NodeFile implements File {
  readonly #path: string;
  readonly #fd: number;
  /** The file was opened with O_DSYNC, so every write is durable when it returns. */
  readonly #isSynchronous: boolean;

  constructor(path: string, fd: number, isSynchronous: boolean) {
    this.#path = path;
    this.#fd = fd;
    this.#isSynchronous = isSynchronous;
    openFiles += 1;
  }

  async bytes(): Promise<number> {
    const stat = await call<fs.Stats>('fstat', this.#path, (done) => fs.fstat(this.#fd, done));
    return stat.size;
  }

  async read(position: number, into: Uint8Array): Promise<number> {
    let filled = 0;
    while (filled < into.length) {
      const count = await call<number>('read', this.#path, (done) =>
        fs.read(this.#fd, into, filled, into.length - filled, position + filled, done),
      );
      if (count === 0) break;
      filled += count;
    }
    return filled;
  }

  write(position: number, chunks: readonly Uint8Array[]): Promise<void> {
    return writeAll(WRITE_CALLS.pool, this.#fd, this.#path, position, chunks);
  }

  async writeDurable(position: number, chunks: readonly Uint8Array[], thread: WriteThread = 'pool'): Promise<void> {
    if (chunks.length > CHUNKS_MAX) assert.fail(`${chunks.length} chunks in one flush`);
    const calls = WRITE_CALLS[thread];
    await writeAll(calls, this.#fd, this.#path, position, chunks);
    if (!this.#isSynchronous) await calls.fdatasync(this.#fd, this.#path);
  }

  async setBytes(bytes: number): Promise<void> {
    await call<void>('ftruncate', this.#path, (done) =>
      fs.ftruncate(this.#fd, bytes, (error) => done(error, undefined)),
    );
  }

  async flush(): Promise<void> {
    await flush(this.#path, this.#fd);
  }

  async close(): Promise<void> {
    openFiles -= 1;
    await call<void>('close', this.#path, (done) => fs.close(this.#fd, (error) => done(error ?? null, undefined)));
  }
}

export class NodeDisk implements Disk {
  readonly pinsOpenFiles: boolean = IS_WINDOWS;
  readonly #fileOwner: FileOwner | undefined;

  /** The number of files that are open on all disks of this process. */
  static get openFiles(): number {
    return openFiles;
  }

  /** @param fileOwner Gets the new files and the lock, but no directories. Only root can name another user. */
  constructor(fileOwner?: FileOwner) {
    this.#fileOwner = fileOwner;
  }

  async open(path: string, mode: OpenMode, hint?: 'durable-writes'): Promise<File> {
    const { O_RDONLY, O_RDWR, O_CREAT, O_EXCL, O_NOFOLLOW, O_DSYNC } = fs.constants;
    const isSynchronous = IS_LINUX && mode !== 'read' && hint === 'durable-writes';
    const flags = mode === 'read' ? O_RDONLY : mode === 'write' ? O_RDWR : O_RDWR | O_CREAT | O_EXCL;
    const fd = await callByName<number>(mode === 'read' ? 'open' : 'open to write', path, (done) =>
      fs.open(path, flags | O_NOFOLLOW | (isSynchronous ? O_DSYNC : 0), 0o600, done),
    );
    const file = new NodeFile(path, fd, isSynchronous);
    if (mode !== 'create' || this.#fileOwner === undefined) return file;
    const { uid, gid } = this.#fileOwner;
    try {
      await call<void>('fchown', path, (done) => fs.fchown(fd, uid, gid, (error) => done(error, undefined)));
      return file;
    } catch (error) {
      await file.close();
      await this.remove(path);
      throw error;
    }
  }

  /** A missing path is a usual answer. The promise API would build a stack trace for it. */
  stat(path: string): Promise<{ kind: 'file' | 'directory'; bytes: number } | undefined> {
    return callByName('stat', path, (done) =>
      fs.lstat(path, (error, stat) => {
        if (error) done(hasCode(error, 'ENOENT') ? null : error, undefined);
        else done(null, { kind: stat.isDirectory() ? 'directory' : 'file', bytes: stat.size });
      }),
    );
  }

  async list(path: string): Promise<DirectoryItem[]> {
    const items = await call<fs.Dirent[]>('readdir', path, (done) => fs.readdir(path, { withFileTypes: true }, done));
    return items
      .map((item) => ({ name: item.name, kind: item.isDirectory() ? ('directory' as const) : ('file' as const) }))
      .sort((a, b) => (a.name < b.name ? -1 : 1));
  }

  /**
   * Creates parents first, one by one. The recursion of fs.mkdir never ends when the parent exists and the directory
   * still cannot be created, as in a deleted working directory.
   */
  async makeDirectory(path: string): Promise<void> {
    const parent = dirname(path);
    if (parent !== path && (await this.stat(parent)) === undefined) await this.makeDirectory(parent);
    try {
      await fs.promises.mkdir(path, { mode: 0o700 });
    } catch (error) {
      if (hasCode(error, 'EEXIST') && (await fs.promises.stat(path)).isDirectory()) return;
      throw diskError(error, 'mkdir', path);
    }
  }

  async removeDirectory(path: string): Promise<void> {
    await callByName<void>('rmdir', path, (done) => fs.rmdir(path, (error) => done(error, undefined)));
  }

  async remove(path: string): Promise<void> {
    await callByName<void>('unlink', path, (done) => fs.unlink(path, (error) => done(error, undefined)));
  }

  async rename(from: string, to: string): Promise<void> {
    assert(parentPath(from) === parentPath(to), `rename across directories: ${from} to ${to}`);
    await callByName<void>('rename', from, (done) => fs.rename(from, to, (error) => done(error, undefined)));
  }

  /** Outside Windows, a directory is flushed by opening it read-only and calling fsync. */
  async syncDirectory(path: string): Promise<void> {
    if (IS_WINDOWS) return syncFolder(path).catch((error) => Promise.reject(diskError(error, 'fsync', path)));
    spare.refill();
    const flags = fs.constants.O_RDONLY | fs.constants.O_DIRECTORY;
    let fd: number;
    try {
      fd = await call<number>('open', path, (done) => fs.open(path, flags, done));
    } catch (error) {
      if (!isOutOfHandles(error)) throw error;
      // The change of names has happened, and its flush cannot wait until connections end.
      return spare.use(path, flags, (using) => flush(path, using));
    }
    try {
      await flush(path, fd);
    } finally {
      await call<void>('close', path, (done) => fs.close(fd, (error) => done(error ?? null, undefined)));
    }
  }

  async space(path: string): Promise<{ freeBytes: number; totalBytes: number }> {
    const stat = await call<fs.StatsFs>('statfs', path, (done) => fs.statfs(path, done));
    const unit = spaceUnit(stat);
    // Elastic file systems report exabytes, which would reach other nodes and clients as bigints.
    const bytesOf = (blocks: number): number => Math.min(blocks * unit, Number.MAX_SAFE_INTEGER);
    return { freeBytes: bytesOf(stat.bavail), totalBytes: bytesOf(stat.blocks) };
  }

  lock(path: string, onLost: (error: StorageError) => void): Promise<DiskLock> {
    return acquireLock(path, onLost, this.#fileOwner);
  }

  /** The pid of the living process that holds the lock at `path`; undefined when there is none. Changes nothing. */
  lockHolder(path: string): Promise<number | undefined> {
    return lockHolder(path);
  }
}

const FUSE_TYPE = 0x65735546;
const UNIT_BYTES_MAX = 128 * 1024;

/**
 * The unit of the block counts. `bsize` is the preferred transfer size, which equals the unit on local file systems. On
 * virtiofs, which Docker Desktop uses for directories of its host, `bsize` is 1 MiB and the unit 4 KiB.
 */
export function spaceUnit({ type, bsize, frsize }: { type: number; bsize: number; frsize?: number }): number {
  if (frsize !== undefined) return frsize;
  return type === FUSE_TYPE && bsize > UNIT_BYTES_MAX ? PAGE_BYTES : bsize;
}

function flush(path: string, fd: number): Promise<void> {
  return call('fsync', path, (done) => fs.fsync(fd, (error) => done(error, undefined)));
}

/** A spare file handle for flushes that cannot wait until one is free: connections may use all others. */
class SpareHandle {
  #fd: number | undefined;
  /** The last use. Only one runs at a time. */
  #last: Promise<void> = Promise.resolve();

  refill(): void {
    try {
      this.#fd ??= fs.openSync('/dev/null', fs.constants.O_RDONLY);
    } catch {
      // No handle is free now: the next call tries again.
    }
  }

  /**
   * Opens one file with the spare handle. The handle is released and used again within one event-loop tick, so no other
   * code of this thread can take it.
   */
  use(path: string, flags: number, use: (fd: number) => Promise<void>): Promise<void> {
    const using = this.#last.then(async () => {
      if (this.#fd !== undefined) fs.closeSync(this.#fd);
      this.#fd = undefined;
      let fd: number | undefined;
      try {
        fd = openNow(path, flags);
        await use(fd);
      } finally {
        if (fd !== undefined) fs.closeSync(fd);
        this.refill();
      }
    });
    this.#last = using.catch(() => undefined);
    return using;
  }
}

function openNow(path: string, flags: number): number {
  try {
    return fs.openSync(path, flags);
  } catch (error) {
    throw diskError(error, 'open', path);
  }
}

const spare = new SpareHandle();
