/**
 * Deletes the files that a log no longer needs. That happens in the background and outside the write queue, so no
 * append waits for it. The files are deleted in order, and the logs of a data directory take turns, file by file.
 *
 * Invariant: a file is added only when the manifest that makes it obsolete is durable, and only if the log never uses
 * its name again. That holds for a segment id below the manifest's next one, and for a snapshot below the base. A crash
 * or a close may therefore leave any of these files, and recovery finds them again. A new log in the same directory
 * does use the same names, so nothing is deleted after close().
 */
import { isMissing, isStorageError, isTransient, type StorageError } from '../disk/errors.ts';
import type { Ms } from '../types.ts';
import type { LogContext } from './log-context.ts';
import type { LogTimers } from './options.ts';

/** A deletion can fail for a while: file systems that copy on write need free space for it. */
const RETRY_MS: Ms = 2_000;

export interface UnlistedFilesOwner {
  readonly timers: LogTimers;
  /** A deletion has failed, and will be retried. Called once, until all files have been deleted. */
  onFailure(error: StorageError): void;
  /** The flush of the directory has failed, which is as final as any other failed flush. */
  onFatal(error: unknown): void;
}

export class UnlistedFiles {
  readonly #context: LogContext;
  readonly #owner: UnlistedFilesOwner;
  /** The files whose deletion is not durable yet, oldest first. */
  readonly #paths = new Set<string>();
  /** The last round that runs or waits, and the round that has not begun. */
  #lastRound: Promise<unknown> = Promise.resolve();
  #nextRound: Promise<boolean> | undefined;
  #retryTimer: { cancel(): void } | undefined;
  #isFailing = false;
  #isClosed = false;

  constructor(context: LogContext, owner: UnlistedFilesOwner) {
    this.#context = context;
    this.#owner = owner;
  }

  get isEmpty(): boolean {
    return this.#paths.size === 0;
  }

  add(paths: readonly string[]): void {
    for (const path of paths) this.#paths.add(path);
    void this.deleteAll();
  }

  /** Resolves with true when the files added so far are durably gone, and with false if the attempt has left any. */
  deleteAll(): Promise<boolean> {
    if (this.isEmpty) return Promise.resolve(true);
    this.#nextRound ??= this.#lastRound.then(() => this.#runRound());
    this.#lastRound = this.#nextRound;
    return this.#nextRound;
  }

  /** Waits for the deletion in flight, and leaves the other files to the next recovery. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#retryTimer?.cancel();
    await this.#lastRound;
  }

  async #runRound(): Promise<boolean> {
    const { disk, directory, deletions } = this.#context;
    this.#nextRound = undefined;
    const due = [...this.#paths];
    const deleted: string[] = [];
    try {
      for (const path of due) {
        if (this.#isClosed) return false;
        if (await deletions.run(() => this.#delete(path))) deleted.push(path);
      }
      if (deleted.length > 0) await disk.syncDirectory(directory);
    } catch (error) {
      if (isTransient(error)) this.#retryLater(error);
      else this.#owner.onFatal(error);
      return false;
    }
    for (const path of deleted) this.#paths.delete(path);
    this.#isFailing = deleted.length < due.length;
    return !this.#isFailing;
  }

  async #delete(path: string): Promise<boolean> {
    const { disk, handles } = this.#context;
    // The log may have been closed while it waited for its turn.
    if (this.#isClosed) return false;
    try {
      await disk.remove(path);
    } catch (error) {
      if (!isStorageError(error)) throw error;
      if (!isMissing(error)) {
        this.#retryLater(error);
        return false;
      }
    }
    // The handle is dropped only after the deletion: a read that began earlier may open the file until then, and its
    // handle would keep the space.
    await handles.drop(path);
    return true;
  }

  #retryLater(error: StorageError): void {
    if (!this.#isFailing) this.#owner.onFailure(error);
    this.#isFailing = true;
    this.#retryTimer?.cancel();
    if (!this.#isClosed) this.#retryTimer = this.#owner.timers.after(RETRY_MS, () => void this.deleteAll());
  }
}
