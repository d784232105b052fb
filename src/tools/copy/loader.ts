/** Appends the batches of one partition in order, at the offsets that they have, with several appends in flight. */
import type { BatchAppender } from '../../client/index.ts';
import { LogError, readBatchHeader } from '../../protocol/index.ts';

/** Maximum size of unacknowledged batches. */
const PENDING_BYTES_MAX = 8 * 1024 * 1024;

export class BatchLoader {
  readonly #appender: BatchAppender;
  #pendingBytes = 0;
  #pending: Promise<void>[] = [];

  constructor(appender: BatchAppender) {
    this.#appender = appender;
  }

  async load(batch: Uint8Array): Promise<void> {
    const { baseOffset, recordCount } = readBatchHeader(batch);
    this.#pendingBytes += batch.length;
    const appended = this.#appender.append(batch, recordCount).then((offset) => {
      if (offset === baseOffset) return;
      throw new LogError('INTERNAL', `A batch of offset ${baseOffset} was appended at ${offset}.`);
    });
    // settled() reports a failure. Until it is called, the rejection must not count as unhandled.
    appended.catch(() => undefined);
    this.#pending.push(appended);
    if (this.#pendingBytes > PENDING_BYTES_MAX) await this.settled();
  }

  /** Resolves once all batches are acknowledged. @throws the error of the first append that failed. */
  async settled(): Promise<void> {
    const pending = this.#pending;
    this.#pending = [];
    this.#pendingBytes = 0;
    const outcomes = await Promise.allSettled(pending);
    for (const outcome of outcomes) if (outcome.status === 'rejected') throw outcome.reason;
  }

  close(): void {
    this.#appender.close();
  }
}
