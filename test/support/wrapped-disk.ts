/** A disk that forwards all calls to another one. Tests override single methods. */
import type { DirectoryItem, Disk, DiskLock, File, OpenMode, WriteThread } from '../../storage/index.ts';

export class WrappedDisk implements Disk {
  readonly below: Disk;

  constructor(below: Disk) {
    this.below = below;
  }

  get pinsOpenFiles(): boolean | undefined {
    return this.below.pinsOpenFiles;
  }

  open(path: string, mode: OpenMode): Promise<File> {
    return this.below.open(path, mode);
  }

  stat(path: string): ReturnType<Disk['stat']> {
    return this.below.stat(path);
  }

  list(path: string): Promise<DirectoryItem[]> {
    return this.below.list(path);
  }

  makeDirectory(path: string): Promise<void> {
    return this.below.makeDirectory(path);
  }

  removeDirectory(path: string): Promise<void> {
    return this.below.removeDirectory(path);
  }

  remove(path: string): Promise<void> {
    return this.below.remove(path);
  }

  rename(from: string, to: string): Promise<void> {
    return this.below.rename(from, to);
  }

  syncDirectory(path: string): Promise<void> {
    return this.below.syncDirectory(path);
  }

  space(path: string): ReturnType<Disk['space']> {
    return this.below.space(path);
  }

  lock(path: string, onLost: Parameters<Disk['lock']>[1]): Promise<DiskLock> {
    return this.below.lock(path, onLost);
  }
}

export class WrappedFile implements File {
  readonly below: File;

  constructor(below: File) {
    this.below = below;
  }

  bytes(): Promise<number> {
    return this.below.bytes();
  }

  read(position: number, into: Uint8Array): Promise<number> {
    return this.below.read(position, into);
  }

  write(position: number, chunks: readonly Uint8Array[]): Promise<void> {
    return this.below.write(position, chunks);
  }

  writeDurable(position: number, chunks: readonly Uint8Array[], thread?: WriteThread): Promise<void> {
    return this.below.writeDurable(position, chunks, thread);
  }

  setBytes(bytes: number): Promise<void> {
    return this.below.setBytes(bytes);
  }

  flush(): Promise<void> {
    return this.below.flush();
  }

  close(): Promise<void> {
    return this.below.close();
  }
}
