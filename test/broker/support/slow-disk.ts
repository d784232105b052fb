/**
 * A disk whose durable writes and flushes take simulated time, so that a crash can interrupt one. An interrupted write
 * may survive in part, as on the underlying model disk. Reads are immediate, unless they hang.
 */
import type { Disk, File, OpenMode } from '../../../storage/index.ts';
import { WrappedDisk, WrappedFile } from '../../support/wrapped-disk.ts';

export interface DiskPace {
  /** Waits for as long as one flush takes; never returns once the machine stopped. */
  flushTakes(): Promise<void>;
  /** Whether the bytes of the next durable write reach the cache before they are durable. */
  isTorn(): boolean;
  /** Whether a read that begins now never returns. */
  isReadHanging?(): boolean;
}

export class SlowDisk extends WrappedDisk {
  readonly #pace: DiskPace;

  constructor(disk: Disk, pace: DiskPace) {
    super(disk);
    this.#pace = pace;
  }

  override async open(path: string, mode: OpenMode): Promise<File> {
    return new SlowFile(await super.open(path, mode), this.#pace);
  }

  override async syncDirectory(path: string): Promise<void> {
    await this.#pace.flushTakes();
    await super.syncDirectory(path);
  }
}

class SlowFile extends WrappedFile {
  readonly #pace: DiskPace;

  constructor(file: File, pace: DiskPace) {
    super(file);
    this.#pace = pace;
  }

  override read(...range: Parameters<File['read']>): ReturnType<File['read']> {
    return this.#pace.isReadHanging?.() === true ? new Promise(() => undefined) : super.read(...range);
  }

  override async writeDurable(position: number, chunks: readonly Uint8Array[]): Promise<void> {
    if (this.#pace.isTorn()) await super.write(position, chunks);
    await this.#pace.flushTakes();
    await super.writeDurable(position, chunks);
  }

  override async flush(): Promise<void> {
    await this.#pace.flushTakes();
    await super.flush();
  }
}
