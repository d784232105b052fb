/**
 * Wraps a working disk with a capacity, unreadable pages and write failures, which can all change during use. Capacity
 * is counted as on a memory disk, so a write may fail partway.
 */
import { type Disk, type File, MemoryDisk, type OpenMode, StorageError } from '../../../storage/index.ts';
import { WrappedDisk, WrappedFile } from '../../support/wrapped-disk.ts';

export type SpaceCall = 'create' | 'write' | 'setBytes' | 'rename';

export class FaultyDisk extends WrappedDisk {
  /** The size that space() reports. */
  totalBytes: number = 100 * 1024 * 1024;
  freeBytes: number = 100 * 1024 * 1024;
  /** Whether a call on this path fails for lack of space. */
  isOutOfRoom: (call: SpaceCall, path: string) => boolean = () => false;
  /** All changes fail, as after the kernel remounts a file system read-only. */
  isReadOnly = false;
  /** Whether writes to this file fail. */
  isBroken: (path: string) => boolean = () => false;
  /** Whether closing this file reports an error. The file is closed anyway, as with close(2). */
  failsToClose: (path: string) => boolean = () => false;
  /** Whether deleting this file is not permitted. */
  isImmutable: (path: string) => boolean = () => false;
  /** Whether reading these bytes fails. */
  isUnreadable: (path: string, from: number, to: number) => boolean = () => false;

  constructor() {
    super(new MemoryDisk());
  }

  override async open(path: string, mode: OpenMode): Promise<File> {
    if (mode !== 'read') this.change('open to write', path);
    if (mode === 'create') this.take('create', path);
    return new FaultyFile(await super.open(path, mode), this, path);
  }

  /** Fails a call that needs space if there is none. */
  take(call: SpaceCall, path: string): void {
    if (this.isOutOfRoom(call, path)) throw failure('ENOSPC', call, path);
  }

  /** Fails a modifying call if the disk accepts no changes. */
  change(action: string, path: string): void {
    if (this.isReadOnly) throw failure('EROFS', action, path);
  }

  override async makeDirectory(path: string): Promise<void> {
    this.change('mkdir', path);
    return super.makeDirectory(path);
  }

  override async removeDirectory(path: string): Promise<void> {
    this.change('rmdir', path);
    return super.removeDirectory(path);
  }

  override async remove(path: string): Promise<void> {
    this.change('unlink', path);
    if (this.isImmutable(path)) throw failure('EPERM', 'unlink', path);
    return super.remove(path);
  }

  override async rename(from: string, to: string): Promise<void> {
    this.change('rename', to);
    this.take('rename', to);
    await super.rename(from, to);
  }

  override async space(): ReturnType<Disk['space']> {
    return { freeBytes: this.freeBytes, totalBytes: this.totalBytes };
  }
}

class FaultyFile extends WrappedFile {
  readonly #disk: FaultyDisk;
  readonly #path: string;

  constructor(file: File, disk: FaultyDisk, path: string) {
    super(file);
    this.#disk = disk;
    this.#path = path;
  }

  override async read(position: number, into: Uint8Array): Promise<number> {
    if (this.#disk.isUnreadable(this.#path, position, position + into.length)) throw failure('EIO', 'read', this.#path);
    return super.read(position, into);
  }

  /** A failed write may be partly applied, as on a real disk. */
  override async write(position: number, chunks: readonly Uint8Array[]): Promise<void> {
    this.#disk.change('write', this.#path);
    if (this.#disk.isBroken(this.#path)) throw failure('EIO', 'write', this.#path);
    try {
      this.#disk.take('write', this.#path);
    } catch (error) {
      await super.write(position, chunks.slice(0, 1));
      throw error;
    }
    await super.write(position, chunks);
  }

  override writeDurable(position: number, chunks: readonly Uint8Array[]): Promise<void> {
    return this.write(position, chunks);
  }

  override async setBytes(bytes: number): Promise<void> {
    this.#disk.change('ftruncate', this.#path);
    if (this.#disk.isBroken(this.#path)) throw failure('EIO', 'ftruncate', this.#path);
    if (bytes > (await this.bytes())) this.#disk.take('setBytes', this.#path);
    await super.setBytes(bytes);
  }

  override async flush(): Promise<void> {
    this.#disk.change('fsync', this.#path);
    return super.flush();
  }

  override async close(): Promise<void> {
    await super.close();
    if (this.#disk.failsToClose(this.#path)) throw failure('EIO', 'close', this.#path);
  }
}

function failure(code: 'ENOSPC' | 'EROFS' | 'EIO' | 'EPERM', action: string, file: string): StorageError {
  const cause = Object.assign(new Error(code), { code });
  return new StorageError(code === 'EIO' || code === 'EPERM' ? 'IO' : 'FULL', `${action} failed: ${code}`, {
    file,
    cause,
  });
}
