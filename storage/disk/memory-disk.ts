/**
 * A disk in memory, for in-memory brokers and fast tests. Everything is "durable" at once and gone with the process.
 * Contents are in fixed blocks that are allocated when first written. So a preallocated file of 64 MiB costs nothing,
 * and an append copies its bytes once.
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
  parentPath,
  totalBytes,
} from './disk.ts';
import { StorageError } from './errors.ts';

/** Blocks are small, since a node creates a dozen files of a few hundred bytes before its first record. */
const BLOCK_BYTES = 64 * 1024;

export interface MemoryDiskOptions {
  /** Limit of allocated bytes, above which writes fail with FULL. Default: no limit. */
  readonly capacityBytes?: number;
}

/** The content of a file. It exists longer than its name, like an inode. */
class Content {
  blocks: (Uint8Array | undefined)[] = [];
  bytes = 0;
  /** False once the file was removed: its blocks no longer count as used. */
  isNamed = true;
}

/** The children of a directory, by name. */
type Directory = Map<string, Content | Directory>;

export class MemoryDisk implements Disk {
  readonly #capacityBytes: number;
  readonly #root: Directory = new Map();
  readonly #locks = new Set<string>();
  #usedBytes = 0;

  constructor(options: MemoryDiskOptions = {}) {
    this.#capacityBytes = options.capacityBytes ?? Number.MAX_SAFE_INTEGER;
  }

  async open(path: string, mode: OpenMode): Promise<File> {
    if (mode === 'create') {
      const parent = this.#directory(parentPath(path), 'open');
      if (parent.has(baseName(path))) throw failure('EEXIST', 'open', path);
      const made = new Content();
      parent.set(baseName(path), made);
      return new MemoryFile(this, made);
    }
    return new MemoryFile(this, this.#file(path, 'open'));
  }

  async stat(path: string): Promise<{ kind: 'file' | 'directory'; bytes: number } | undefined> {
    const node = this.#find(path);
    if (node === undefined) return undefined;
    return node instanceof Content ? { kind: 'file', bytes: node.bytes } : { kind: 'directory', bytes: 0 };
  }

  async list(path: string): Promise<DirectoryItem[]> {
    const items = [...this.#directory(path, 'readdir')].map(([name, node]): DirectoryItem => {
      return { name, kind: node instanceof Content ? 'file' : 'directory' };
    });
    return items.sort((a, b) => (a.name < b.name ? -1 : 1));
  }

  async makeDirectory(path: string): Promise<void> {
    const node = this.#find(path);
    if (node instanceof Content) throw failure('EEXIST', 'mkdir', path);
    if (node !== undefined) return;
    await this.makeDirectory(parentPath(path));
    this.#directory(parentPath(path), 'mkdir').set(baseName(path), new Map());
  }

  async removeDirectory(path: string): Promise<void> {
    if (this.#directory(path, 'rmdir').size > 0) throw failure('ENOTEMPTY', 'rmdir', path);
    this.#directory(parentPath(path), 'rmdir').delete(baseName(path));
  }

  async remove(path: string): Promise<void> {
    const content = this.#file(path, 'unlink');
    this.#directory(parentPath(path), 'unlink').delete(baseName(path));
    this.#release(content);
  }

  async rename(from: string, to: string): Promise<void> {
    assert(parentPath(from) === parentPath(to), `rename across directories: ${from} to ${to}`);
    const node = this.#find(from);
    if (node === undefined) throw failure('ENOENT', 'rename', from);
    const replaced = this.#find(to);
    if (replaced instanceof Content) this.#release(replaced);
    else if (replaced !== undefined) throw failure('EISDIR', 'rename', to);
    const parent = this.#directory(parentPath(from), 'rename');
    parent.delete(baseName(from));
    parent.set(baseName(to), node);
  }

  async syncDirectory(path: string): Promise<void> {
    this.#directory(path, 'fsync');
  }

  async space(_path: string): Promise<{ freeBytes: number; totalBytes: number }> {
    return { freeBytes: this.#capacityBytes - this.#usedBytes, totalBytes: this.#capacityBytes };
  }

  async lock(path: string): Promise<DiskLock> {
    if (this.#locks.has(path)) {
      throw new StorageError('LOCKED', `process ${process.pid} is alive and holds the lock`, {
        file: path,
        pid: process.pid,
      });
    }
    this.#locks.add(path);
    return { release: async () => void this.#locks.delete(path) };
  }

  /** Gives a MemoryFile a new block of zeros, or throws FULL. */
  allocate(): Uint8Array {
    if (this.#usedBytes + BLOCK_BYTES > this.#capacityBytes) throw failure('ENOSPC', 'write', 'memory');
    this.#usedBytes += BLOCK_BYTES;
    return new Uint8Array(BLOCK_BYTES);
  }

  /** Releases blocks of a MemoryFile. */
  free(blocks: number): void {
    this.#usedBytes -= blocks * BLOCK_BYTES;
  }

  /** The space counts as free once the file is removed. An open handle can still read it until it is closed. */
  #release(content: Content): void {
    content.isNamed = false;
    this.free(content.blocks.filter((block) => block !== undefined).length);
  }

  #find(path: string): Content | Directory | undefined {
    let node: Content | Directory | undefined = this.#root;
    for (const name of path.split('/')) {
      if (name === '') continue;
      node = node instanceof Map ? node.get(name) : undefined;
    }
    return node;
  }

  #directory(path: string, action: string): Directory {
    const node = this.#find(path);
    if (!(node instanceof Map)) throw failure(node === undefined ? 'ENOENT' : 'ENOTDIR', action, path);
    return node;
  }

  #file(path: string, action: string): Content {
    const node = this.#find(path);
    if (!(node instanceof Content)) throw failure(node === undefined ? 'ENOENT' : 'EISDIR', action, path);
    return node;
  }
}

function failure(code: string, action: string, file: string): StorageError {
  const cause = Object.assign(new Error(code), { code });
  return new StorageError(code === 'ENOSPC' ? 'FULL' : 'IO', `${action} failed: ${code}`, { file, cause });
}

class MemoryFile implements File {
  readonly #disk: MemoryDisk;
  readonly #content: Content;

  constructor(disk: MemoryDisk, content: Content) {
    this.#disk = disk;
    this.#content = content;
  }

  async bytes(): Promise<number> {
    return this.#content.bytes;
  }

  async read(position: number, into: Uint8Array): Promise<number> {
    const content = this.#content;
    const count = Math.max(0, Math.min(into.length, content.bytes - position));
    let done = 0;
    while (done < count) {
      const at = position + done;
      const inBlock = at % BLOCK_BYTES;
      const part = Math.min(BLOCK_BYTES - inBlock, count - done);
      const block = content.blocks[Math.floor(at / BLOCK_BYTES)];
      if (block === undefined) into.fill(0, done, done + part);
      else into.set(block.subarray(inBlock, inBlock + part), done);
      done += part;
    }
    return count;
  }

  async write(position: number, chunks: readonly Uint8Array[]): Promise<void> {
    const content = this.#content;
    let at = position;
    for (const chunk of chunks) {
      let done = 0;
      while (done < chunk.length) {
        const number = Math.floor(at / BLOCK_BYTES);
        const inBlock = at % BLOCK_BYTES;
        const part = Math.min(BLOCK_BYTES - inBlock, chunk.length - done);
        let block = content.blocks[number];
        if (block === undefined) {
          block = content.isNamed ? this.#disk.allocate() : new Uint8Array(BLOCK_BYTES);
          content.blocks[number] = block;
        }
        block.set(part === chunk.length ? chunk : chunk.subarray(done, done + part), inBlock);
        done += part;
        at += part;
        if (at > content.bytes) content.bytes = at;
      }
    }
    assert(at === position + totalBytes(chunks), 'every byte was written');
  }

  async writeDurable(position: number, chunks: readonly Uint8Array[]): Promise<void> {
    assert(chunks.length <= CHUNKS_MAX, `${chunks.length} chunks in one flush`);
    return this.write(position, chunks);
  }

  async setBytes(bytes: number): Promise<void> {
    const content = this.#content;
    if (bytes < content.bytes) {
      const keep = Math.ceil(bytes / BLOCK_BYTES);
      const dropped = content.blocks.splice(keep).filter((block) => block !== undefined).length;
      if (content.isNamed) this.#disk.free(dropped);
      content.blocks[keep - 1]?.fill(0, bytes % BLOCK_BYTES || BLOCK_BYTES);
    }
    content.bytes = bytes;
  }

  async flush(): Promise<void> {}

  async close(): Promise<void> {}
}
