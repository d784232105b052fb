/** A disk that counts bytes. Each read, write or flush takes a simulated millisecond, and a deletion much longer. */
import { type File, MemoryDisk, type OpenMode } from '../../../storage/index.ts';
import { WrappedDisk, WrappedFile } from '../../support/wrapped-disk.ts';
import type { SimTime } from './sim-env.ts';

export const DELETION_MS = 100;

export class MeteredDisk extends WrappedDisk {
  readonly #time: SimTime;
  #deleting = 0;
  counts = { read: 0, written: 0, deletions: 0, concurrentDeletions: 0 };

  constructor(time: SimTime) {
    super(new MemoryDisk());
    this.#time = time;
  }

  reset(): void {
    this.counts = { read: 0, written: 0, deletions: 0, concurrentDeletions: 0 };
  }

  take(ms: number): Promise<void> {
    return new Promise((resolve) => this.#time.add(ms, undefined, resolve));
  }

  override async open(path: string, mode: OpenMode): Promise<File> {
    return new MeteredFile(await super.open(path, mode), this);
  }

  override async remove(path: string): Promise<void> {
    const segments = path.endsWith('.segment') ? 1 : 0;
    this.#deleting += segments;
    this.counts.concurrentDeletions = Math.max(this.counts.concurrentDeletions, this.#deleting);
    await this.take(DELETION_MS);
    this.#deleting -= segments;
    await super.remove(path);
    this.counts.deletions += segments;
  }

  override syncDirectory(path: string): Promise<void> {
    return this.take(1).then(() => super.syncDirectory(path));
  }
}

class MeteredFile extends WrappedFile {
  readonly #disk: MeteredDisk;

  constructor(file: File, disk: MeteredDisk) {
    super(file);
    this.#disk = disk;
  }

  override async read(position: number, into: Uint8Array): Promise<number> {
    await this.#disk.take(1);
    const count = await super.read(position, into);
    this.#disk.counts.read += count;
    return count;
  }

  override write(position: number, chunks: readonly Uint8Array[]): Promise<void> {
    return this.#count(chunks).then(() => super.write(position, chunks));
  }

  override writeDurable(position: number, chunks: readonly Uint8Array[]): Promise<void> {
    return this.#count(chunks).then(() => super.writeDurable(position, chunks));
  }

  override flush(): Promise<void> {
    return this.#disk.take(1).then(() => super.flush());
  }

  #count(chunks: readonly Uint8Array[]): Promise<void> {
    for (const { length } of chunks) this.#disk.counts.written += length;
    return this.#disk.take(1);
  }
}
