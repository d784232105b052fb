/**
 * Writes the failed attempts of all queues that this node leads, one batch at a time. Jobs must not depend on their
 * diagnostics: while writes fail, callers do not wait, and records are buffered for a limited time and up to a limit.
 */
import { onLogError } from '../../../base/background.ts';
import type { Env } from '../../../base/env.ts';
import { Fifo } from '../../../base/fifo.ts';
import { wait } from '../../../base/waits.ts';
import { type LogError, type NewRecord, recordBytes } from '../../../protocol/index.ts';
import { countAttempts } from './records.ts';

export interface WriterParts {
  readonly env: Pick<Env, 'clock' | 'timers'>;
  append(records: readonly NewRecord[]): Promise<void>;
  /** Reports attempts that will never be stored. */
  onDropped(attempts: number, error: LogError | undefined): void;
}

interface Pending {
  readonly record: NewRecord;
  readonly sinceMs: number;
  /** Ends the wait of the caller whose last record this is. */
  done?: () => void;
}

const BATCH_BYTES = 256 * 1024;
const PENDING_BYTES_MAX = 32 * 1024 * 1024;
/** How long a write is retried. */
const PENDING_MS_MAX = 60_000;

export class AttemptWriter {
  readonly #parts: WriterParts;
  readonly #pending = new Fifo<Pending>();
  /** The records that are in flight, or whose write has failed. */
  #batch: Pending[] = [];
  #bytes = 0;
  #isWriting = false;
  /** Why the last write failed. Undefined if it succeeded. */
  #failure: LogError | undefined;

  constructor(parts: WriterParts) {
    this.#parts = parts;
  }

  /** Resolves when the records are stored, when a write fails, or when the oldest pending record is `waitMs` old. */
  write(records: Iterable<NewRecord>, waitMs: number): Promise<void> {
    const { env, onDropped } = this.#parts;
    const sinceMs = env.clock.monotonicMs();
    const oldestMs = this.#batch[0]?.sinceMs ?? sinceMs;
    let last: Pending | undefined;
    let dropped = 0;
    for (const record of records) {
      if (this.#bytes >= PENDING_BYTES_MAX) dropped += countAttempts([record]);
      else {
        last = { record, sinceMs };
        this.#pending.push(last);
        this.#bytes += recordBytes(record);
      }
    }
    if (dropped > 0) onDropped(dropped, this.#failure);
    if (last === undefined || this.#failure !== undefined) return Promise.resolve();
    this.tick();
    const leftMs = oldestMs + waitMs - sinceMs;
    if (leftMs <= 0) return Promise.resolve();
    return wait(env.timers, leftMs, (wake) => {
      last.done = wake;
    });
  }

  /** Starts the next write, or repeats one that has failed. */
  tick(): void {
    if (!this.#isWriting && this.#bytes > 0) void this.#writeAll();
  }

  async #writeAll(): Promise<void> {
    const { env, append, onDropped } = this.#parts;
    this.#isWriting = true;
    while (this.#bytes > 0) {
      if (this.#batch.length === 0) this.#batch = this.#nextBatch();
      const batch = this.#batch;
      const records = batch.map(({ record }) => record);
      this.#failure = await append(records).then(
        () => undefined,
        onLogError((error) => error),
      );
      for (const { done } of batch) done?.();
      if (this.#failure !== undefined) {
        if (env.clock.monotonicMs() - batch[0]!.sinceMs < PENDING_MS_MAX) break;
        onDropped(countAttempts(records), this.#failure);
      }
      for (const { record } of batch) this.#bytes -= recordBytes(record);
      this.#batch = [];
    }
    this.#isWriting = false;
  }

  #nextBatch(): Pending[] {
    const batch: Pending[] = [];
    for (let bytes = 0; bytes < BATCH_BYTES && this.#pending.length > 0;) {
      const next = this.#pending.shift()!;
      bytes += recordBytes(next.record);
      batch.push(next);
    }
    return batch;
  }
}
