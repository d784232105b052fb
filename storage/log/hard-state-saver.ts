/**
 * Saves the hard state of one log: one save after the other, outside the queue of entries, before all other flushes.
 * While the disk accepts no writes, the save is repeated: messages that depend on term and vote are sent later, and
 * nothing is lost. Each attempt writes both slots again, so no flush is repeated without its data. Any other failure is
 * final.
 */
import assert from 'node:assert/strict';
import { isStorageError, type StorageError } from '../disk/errors.ts';
import type { HardState } from '../types.ts';
import type { FlushScheduler } from './flush-scheduler.ts';
import type { Timers } from './group-commit.ts';
import type { HardStateFile } from './hard-state.ts';

const RETRY_MS = 500;

export interface HardStateSaverParts {
  readonly file: HardStateFile;
  readonly scheduler: FlushScheduler;
  readonly timers: Timers;
  /** The disk accepts no writes. */
  onFull(cause: StorageError): void;
  /** The waiting save has succeeded. */
  onSpace(): void;
}

export class HardStateSaver {
  readonly #parts: HardStateSaverParts;
  #state: HardState;
  #saving: Promise<void> | undefined;
  /** Ends the pause before the next attempt. */
  #resume: (() => void) | undefined;
  #isAbandoned = false;

  constructor(parts: HardStateSaverParts) {
    this.#parts = parts;
    this.#state = parts.file.state;
  }

  /** Resolves when all saves so far are durable; undefined when they are. */
  get pending(): Promise<void> | undefined {
    return this.#saving;
  }

  /** The recovered or last saved state; durable when its save() resolves. */
  get state(): HardState {
    return this.#state;
  }

  /** Saves the state, durably in both slots. Throws at once when it would revoke a term or vote. */
  save(state: HardState): Promise<void> {
    const { term, votedFor } = this.#state;
    if (state.term < term) assert.fail(`term ${state.term} after ${term}`);
    const keepsVote = state.term > term || votedFor === undefined || state.votedFor === votedFor;
    if (!keepsVote) assert.fail(`vote for ${state.votedFor} in term ${term}, after one for ${votedFor}`);
    this.#state = state;
    return this.#enqueue(state);
  }

  async #enqueue(state: HardState): Promise<void> {
    const previous = this.#saving ?? Promise.resolve();
    const saving = previous.then(() => this.#write(state));
    this.#saving = saving;
    try {
      await saving;
    } finally {
      if (this.#saving === saving) this.#saving = undefined;
    }
  }

  /** Ends the pause of a save that waits for disk space. */
  retryNow(): void {
    this.#resume?.();
  }

  /** Waits for a running save. A save that waits for disk space is given up. */
  async close(): Promise<void> {
    this.#isAbandoned = true;
    this.#resume?.();
    // The caller and the owner of the log have received the error of a failed save.
    await this.#saving?.catch(() => undefined);
    await this.#parts.file.close();
  }

  async #write(state: HardState): Promise<void> {
    const { file, scheduler, onFull, onSpace } = this.#parts;
    for (let wasFull = false; ; wasFull = true) {
      try {
        await scheduler.run('hard-state', () => file.save(state));
        if (wasFull) onSpace();
        return;
      } catch (error) {
        if (!isStorageError(error, 'FULL') || this.#isAbandoned) throw error;
        if (!wasFull) onFull(error);
        await this.#pause();
        if (this.#isAbandoned) throw error;
      }
    }
  }

  #pause(): Promise<void> {
    return new Promise((resolve) => {
      const timer = this.#parts.timers.after(RETRY_MS, () => this.#resume?.());
      this.#resume = () => {
        timer.cancel();
        this.#resume = undefined;
        resolve();
      };
    });
  }
}
