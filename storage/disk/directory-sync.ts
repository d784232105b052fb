/**
 * Shared flushes of one directory, since creating a topic adds hundreds of files to it at once. All names that were
 * changed before a flush begins share it. Names that change during a flush share the next one.
 */
import type { Disk } from './disk.ts';

export class DirectorySync {
  readonly #disk: Disk;
  readonly #directory: string;
  /** The last flush that runs or waits, and the one that has not begun. */
  #last: Promise<void> = Promise.resolve();
  #next: Promise<void> | undefined;
  /** The last flush failed: names that changed before it are visible, but may not be durable. */
  #hasFailed = false;

  constructor(disk: Disk, directory: string) {
    this.#disk = disk;
    this.#directory = directory;
  }

  /** Everything that was created, renamed or removed in the directory before this call is durable when it resolves. */
  sync(): Promise<void> {
    if (this.#next !== undefined) return this.#next;
    const next = this.#last.then(async () => {
      this.#next = undefined;
      await this.#disk.syncDirectory(this.#directory);
      this.#hasFailed = false;
    });
    this.#next = next;
    // The next flush waits until this one has ended, even if it failed. The callers that share this one get the error.
    this.#last = next.catch(() => {
      this.#hasFailed = true;
    });
    return next;
  }

  /** Repeats a flush that failed on a full disk. Must be called before anything depends on a name in the directory. */
  async retryFailed(): Promise<void> {
    if (this.#hasFailed) await this.sync();
  }
}
