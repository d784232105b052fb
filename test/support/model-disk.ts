/**
 * A disk for tests that behaves as badly as POSIX allows, and no worse. It remembers what was flushed apart from what
 * was only written:
 *
 * - a crash keeps of every file any subset of its unflushed pages, each in any of its unflushed versions, and any of
 *   its unflushed sizes; of every directory any subset of its unflushed creations, renames and removals (a rename is
 *   one);
 * - it stops before, in or after any chosen call: from then on nothing answers any more, as after a power cut;
 * - a chosen call fails with a chosen error; a failed flush forgets, as kernels do, that there was anything to flush,
 *   so that a second one "succeeds" without the data;
 * - it fills up, in the middle of a write if need be.
 *
 * With the option `isWindows`, or TEST_DISK=windows, it also has the rules of model-open-files.ts.
 *
 * Seeded: the same calls and the same seed give the same survivors. Calls are counted by kind, so that a test can say
 * how many flushes something cost.
 */
import assert from 'node:assert/strict';
import {
  baseName,
  CHUNKS_MAX,
  type DirectoryItem,
  type Disk,
  type DiskLock,
  type File,
  type OpenMode,
  PAGE_BYTES,
  parentPath,
} from '../../storage/disk/disk.ts';
import { StorageError } from '../../storage/disk/errors.ts';
import { type Choose, Inode, readPages } from './model-inode.ts';
import { type Blocks, isBeingRemoved, isOpen, isOpenIn, OpenFiles } from './model-open-files.ts';
import { Directory, describeTree, everyChoice, randomChoice } from './model-tree.ts';

const IS_WINDOWS_BY_DEFAULT = process.env.TEST_DISK === 'windows';

export type CallKind =
  | 'open'
  | 'stat'
  | 'list'
  | 'makeDirectory'
  | 'removeDirectory'
  | 'remove'
  | 'rename'
  | 'syncDirectory'
  | 'space'
  | 'lock'
  | 'bytes'
  | 'read'
  | 'write'
  | 'writeDurable'
  | 'setBytes'
  | 'flush'
  | 'close';

export interface Call {
  readonly number: number;
  readonly kind: CallKind;
  readonly path: string;
}

export interface ModelDiskOptions {
  readonly capacityBytes?: number;
  readonly isWindows?: boolean;
  /** Called before each call. It can make the call fail, or cut the power during it ('stop'). */
  onCall?(call: Call): CallOutcome;
  /** Called during each call, at the point where a stop would occur: its changes are in the cache. */
  onBegun?(call: Call): void;
}

export type CallOutcome = undefined | 'stop' | 'EIO' | 'ENOSPC' | 'EDQUOT' | 'EROFS';

export class ModelDisk implements Disk {
  readonly #options: ModelDiskOptions;
  readonly #root: Directory;
  readonly #locks = new Set<string>();
  readonly #counts = new Map<CallKind, number>();
  #calls = 0;
  #isStopped = false;
  #onStop: () => void = () => undefined;
  /** Resolves when the power is cut. */
  readonly stopped: Promise<void>;
  capacityBytes: number;
  readonly pinsOpenFiles: boolean;
  /** Undefined with the rules of POSIX. */
  readonly openFiles: OpenFiles | undefined;

  constructor(options: ModelDiskOptions = {}, root: Directory = new Directory()) {
    this.#options = options;
    this.#root = root;
    this.stopped = new Promise((resolve) => {
      this.#onStop = resolve;
    });
    this.capacityBytes = options.capacityBytes ?? Number.MAX_SAFE_INTEGER;
    this.pinsOpenFiles = options.isWindows ?? IS_WINDOWS_BY_DEFAULT;
    this.openFiles = this.pinsOpenFiles ? new OpenFiles() : undefined;
  }

  /** The number of calls so far. */
  get calls(): number {
    return this.#calls;
  }

  /** Waits in steps of one promise, so that no response of the disk is missed. Never returns after a stop. */
  async until(isSo: () => boolean): Promise<void> {
    while (!isSo()) {
      if (this.#isStopped) return forever();
      await Promise.resolve();
    }
  }

  count(kind: CallKind): number {
    return this.#counts.get(kind) ?? 0;
  }

  /** Calls that make data durable. */
  get flushes(): number {
    return this.count('flush') + this.count('writeDurable') + this.count('syncDirectory');
  }

  /** One possible disk after a power cut. This disk does not change, so other seeds can be tried. */
  afterCrash(seed: number, options: ModelDiskOptions = {}): ModelDisk {
    return new ModelDisk(options, this.#root.survivor(randomChoice(seed)));
  }

  /** The disk after a kill of the process: everything written is there, but what was not flushed may still be lost. */
  copy(): ModelDisk {
    return new ModelDisk({}, this.#root.copy());
  }

  /**
   * All possible states after a power cut, or a random choice by `seed` if there are more than `limit`. Equal keys mean
   * equal disks, also for other calls and other disks.
   */
  *crashStates(limit: number, seed: number): Generator<{ readonly key: string; readonly disk: ModelDisk }> {
    const survivor = (choose: Choose): Directory => this.#root.survivor(choose);
    let roots: Directory[] = [];
    for (const root of everyChoice(survivor)) if (roots.push(root) > limit) break;
    if (roots.length > limit) roots = Array.from({ length: limit }, (_, n) => survivor(randomChoice(seed + n)));
    const seen = new Set<string>();
    for (const root of roots) {
      const key = describeTree(root);
      if (seen.has(key)) continue;
      seen.add(key);
      yield { key, disk: new ModelDisk({}, root) };
    }
  }

  /** The process is killed: everything written survives. */
  afterKill(options: ModelDiskOptions = {}): ModelDisk {
    return new ModelDisk(options, this.#root);
  }

  /** Changes bytes durably without a call: a flipped bit, a misdirected write. */
  damage(path: string, change: (bytes: Uint8Array) => Uint8Array): void {
    const inode = this.#inodeAt(path);
    assert(inode !== undefined, `no file ${path}`);
    inode.replace(change(this.peek(path)));
  }

  /** Reads of the page at this position, and writes to a part of it, fail with EIO until it is overwritten whole. */
  makeUnreadable(path: string, position: number): void {
    this.#inodeAt(path)!.makeUnreadable(Math.floor(position / PAGE_BYTES));
  }

  isReadable(path: string): boolean {
    return this.#inodeAt(path)!.isReadable(0, Number.POSITIVE_INFINITY);
  }

  /** The disk after a power cut that loses everything unflushed. */
  flushedCopy(): ModelDisk {
    return new ModelDisk({}, this.#root.flushedCopy());
  }

  /** Removes a file durably without a call, as a file system check might. */
  lose(path: string): void {
    this.#directoryAt(parentPath(path), 'unlink').lose(baseName(path));
  }

  /** The current content of a file, without counting a call. */
  peek(path: string): Uint8Array {
    const inode = this.#inodeAt(path);
    assert(inode !== undefined, `no file ${path}`);
    const bytes = new Uint8Array(inode.bytes);
    readPages(inode, 0, bytes);
    return bytes;
  }

  /** All files, without counting a call. */
  files(directory: Directory = this.#root, prefix = ''): string[] {
    return [...directory.entries].flatMap(([name, node]) =>
      node instanceof Directory ? this.files(node, `${prefix}/${name}`) : [`${prefix}/${name}`],
    );
  }

  async open(path: string, mode: OpenMode): Promise<File> {
    const halt = this.#enterByName('open', path, isBeingRemoved(path));
    if (halt !== undefined) await halt;
    const parent = this.#directoryAt(parentPath(path), 'open');
    const node = parent.entries.get(baseName(path));
    if (node instanceof Directory) throw failure('EISDIR', 'open', path);
    if (mode === 'create') {
      if (node !== undefined) throw failure('EEXIST', 'open', path);
      const made = new Inode();
      parent.change([baseName(path), made]);
      return new ModelFile(this, made, path);
    }
    if (node === undefined) throw failure('ENOENT', 'open', path);
    return new ModelFile(this, node, path);
  }

  async stat(path: string): Promise<{ kind: 'file' | 'directory'; bytes: number } | undefined> {
    const halt = this.#enterByName('stat', path, isBeingRemoved(path));
    if (halt !== undefined) await halt;
    const node = this.#nodeAt(path);
    if (node === undefined) return undefined;
    return node instanceof Directory ? { kind: 'directory', bytes: 0 } : { kind: 'file', bytes: node.bytes };
  }

  async list(path: string): Promise<DirectoryItem[]> {
    const halt = this.enter('list', path);
    if (halt !== undefined) await halt;
    const lingering = this.openFiles?.lingeringIn(path).map((name) => [name, undefined] as const) ?? [];
    return [...this.#directoryAt(path, 'readdir').entries, ...lingering]
      .map(([name, node]) => ({
        name,
        kind: node instanceof Directory ? ('directory' as const) : ('file' as const),
      }))
      .sort((a, b) => (a.name < b.name ? -1 : 1));
  }

  async makeDirectory(path: string): Promise<void> {
    const halt = this.enter('makeDirectory', path);
    if (halt !== undefined) await halt;
    let directory = this.#root;
    for (const name of path.split('/').filter((part) => part !== '')) {
      let next = directory.entries.get(name);
      if (next instanceof Inode) throw failure('EEXIST', 'mkdir', path);
      if (next === undefined) {
        next = new Directory();
        directory.change([name, next]);
      }
      directory = next;
    }
  }

  async removeDirectory(path: string): Promise<void> {
    const halt = this.#enterByName('removeDirectory', path, isOpenIn(path));
    if (halt !== undefined) await halt;
    if (this.#directoryAt(path, 'rmdir').entries.size > 0) throw failure('ENOTEMPTY', 'rmdir', path);
    this.#directoryAt(parentPath(path), 'rmdir').change([baseName(path), undefined]);
  }

  async remove(path: string): Promise<void> {
    const halt = this.#enterByName('remove', path, isBeingRemoved(path));
    if (halt !== undefined) await halt;
    const node = this.#nodeAt(path);
    if (!(node instanceof Inode)) throw failure(node === undefined ? 'ENOENT' : 'EISDIR', 'unlink', path);
    this.#directoryAt(parentPath(path), 'unlink').change([baseName(path), undefined]);
    this.openFiles?.removed(path);
  }

  async rename(from: string, to: string): Promise<void> {
    const halt = this.#enterByName('rename', from, isOpen(to), isOpenIn(from));
    if (halt !== undefined) await halt;
    assert(parentPath(from) === parentPath(to), `rename across directories: ${from} to ${to}`);
    const parent = this.#directoryAt(parentPath(from), 'rename');
    const node = parent.entries.get(baseName(from));
    if (node === undefined) throw failure('ENOENT', 'rename', from);
    if (parent.entries.get(baseName(to)) instanceof Directory) throw failure('EISDIR', 'rename', to);
    parent.change([baseName(from), undefined], [baseName(to), node]);
    this.openFiles?.renamed(from, to);
  }

  async syncDirectory(path: string): Promise<void> {
    const halt = this.enter('syncDirectory', path);
    if (halt !== undefined) await halt;
    this.#directoryAt(path, 'fsync').flush();
  }

  async space(path: string): Promise<{ freeBytes: number; totalBytes: number }> {
    const halt = this.enter('space', path);
    if (halt !== undefined) await halt;
    return { freeBytes: this.capacityBytes - this.usedBytes(), totalBytes: this.capacityBytes };
  }

  async lock(path: string): Promise<DiskLock> {
    const halt = this.enter('lock', path);
    if (halt !== undefined) await halt;
    if (this.#locks.has(path)) {
      throw new StorageError('LOCKED', `process ${process.pid} is alive and holds the lock`, {
        file: path,
        pid: process.pid,
      });
    }
    this.#locks.add(path);
    return { release: async () => void this.#locks.delete(path) };
  }

  /** Whether there is no space for another page. */
  isFull(): boolean {
    return this.capacityBytes < Number.MAX_SAFE_INTEGER && this.usedBytes() + PAGE_BYTES > this.capacityBytes;
  }

  usedBytes(): number {
    const inodes = new Set<Inode>();
    const collect = (directory: Directory): void => {
      for (const node of directory.entries.values()) {
        if (node instanceof Directory) collect(node);
        else inodes.add(node);
      }
    };
    collect(this.#root);
    let pages = 0;
    for (const inode of inodes) pages += inode.pages.size;
    return pages * PAGE_BYTES;
  }

  /**
   * Counts a call and applies `begin` to the cache, even if the call is then stopped or fails: the change may survive
   * or not. Returns undefined if the call may continue. Never resolves after a power cut.
   */
  enter(kind: CallKind, path: string, begin: () => void = () => undefined): Promise<void> | undefined {
    if (this.#isStopped) return forever();
    this.#calls++;
    this.#counts.set(kind, this.count(kind) + 1);
    const call = { number: this.#calls, kind, path };
    const outcome = this.#options.onCall?.(call);
    begin();
    this.#options.onBegun?.(call);
    if (outcome === undefined) return undefined;
    return outcome === 'stop' ? this.stop() : Promise.reject(failure(outcome, kind, path));
  }

  /** Like enter(), but with the rules of Windows, the call first waits for the handles that block it. */
  #enterByName(kind: CallKind, path: string, ...rules: Blocks[]): Promise<void> | undefined {
    const waiting = this.#isStopped ? undefined : this.openFiles?.wait(kind, path, rules);
    if (waiting === undefined) return this.enter(kind, path);
    return waiting.finally(() => this.enter(kind, path));
  }

  /** Cuts the power: no call returns any more. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#onStop();
    return forever();
  }

  #nodeAt(path: string): Inode | Directory | undefined {
    let node: Inode | Directory | undefined = this.#root;
    for (const name of path.split('/')) {
      if (name === '') continue;
      if (!(node instanceof Directory)) return undefined;
      node = node.entries.get(name);
    }
    return node;
  }

  #inodeAt(path: string): Inode | undefined {
    const node = this.#nodeAt(path);
    return node instanceof Inode ? node : undefined;
  }

  #directoryAt(path: string, action: string): Directory {
    const node = this.#nodeAt(path);
    if (!(node instanceof Directory)) throw failure(node === undefined ? 'ENOENT' : 'ENOTDIR', action, path);
    return node;
  }
}

function forever(): Promise<void> {
  return new Promise(() => undefined);
}

function failure(code: string, action: string, file: string): StorageError {
  const cause = Object.assign(new Error(code), { code });
  const isFull = code === 'ENOSPC' || code === 'EDQUOT' || code === 'EROFS';
  return new StorageError(isFull ? 'FULL' : 'IO', `${action} failed: ${code}`, { file, cause });
}

class ModelFile implements File {
  readonly #disk: ModelDisk;
  readonly #inode: Inode;
  readonly #path: string;
  readonly #onClose: (() => void) | undefined;

  constructor(disk: ModelDisk, inode: Inode, path: string) {
    this.#onClose = disk.openFiles?.open(path);
    this.#disk = disk;
    this.#inode = inode;
    this.#path = path;
  }

  async bytes(): Promise<number> {
    const halt = this.#disk.enter('bytes', this.#path);
    if (halt !== undefined) await halt;
    return this.#inode.bytes;
  }

  async read(position: number, into: Uint8Array): Promise<number> {
    const halt = this.#disk.enter('read', this.#path);
    if (halt !== undefined) await halt;
    if (!this.#inode.isReadable(position, into.length)) throw failure('EIO', 'read', this.#path);
    return readPages(this.#inode, position, into);
  }

  async write(position: number, chunks: readonly Uint8Array[]): Promise<void> {
    const halt = this.#disk.enter('write', this.#path, () => this.#put(position, chunks));
    if (halt !== undefined) await halt;
  }

  async writeDurable(position: number, chunks: readonly Uint8Array[]): Promise<void> {
    assert(chunks.length <= CHUNKS_MAX, `${chunks.length} chunks in one flush`);
    await this.#flushing('writeDurable', () => this.#put(position, chunks));
    const end = position + chunks.reduce((sum, chunk) => sum + chunk.length, 0);
    if (end === position) return;
    this.#inode.flushPages(Math.floor(position / PAGE_BYTES), Math.floor((end - 1) / PAGE_BYTES), end);
  }

  async setBytes(bytes: number): Promise<void> {
    const halt = this.#disk.enter('setBytes', this.#path, () => this.#inode.resize(bytes));
    if (halt !== undefined) await halt;
  }

  async flush(): Promise<void> {
    await this.#flushing('flush');
    this.#inode.flush();
  }

  async close(): Promise<void> {
    const halt = this.#disk.enter('close', this.#path, this.#onClose);
    if (halt !== undefined) await halt;
  }

  async #flushing(kind: CallKind, begin?: () => void): Promise<void> {
    try {
      const halt = this.#disk.enter(kind, this.#path, begin);
      if (halt !== undefined) await halt;
    } catch (error) {
      // The kernel marks pages as clean although they never reached the disk, so the next flush does not write them.
      this.#inode.forgetUnflushed();
      throw error;
    }
  }

  #put(position: number, chunks: readonly Uint8Array[]): void {
    let at = position;
    for (const chunk of chunks) {
      for (let done = 0; done < chunk.length;) {
        const inPage = at % PAGE_BYTES;
        const part = Math.min(PAGE_BYTES - inPage, chunk.length - done);
        const page = Math.floor(at / PAGE_BYTES);
        if (!this.#inode.pages.has(page) && this.#disk.isFull()) {
          throw failure('ENOSPC', 'write', this.#path);
        }
        if (part < PAGE_BYTES && !this.#inode.isReadable(at, part)) throw failure('EIO', 'write', this.#path);
        this.#inode.writePage(page, inPage, chunk.subarray(done, done + part));
        done += part;
        at += part;
        this.#inode.growTo(at);
      }
    }
  }
}
