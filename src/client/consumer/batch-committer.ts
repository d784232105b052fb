/**
 * Serves run() with `exactlyOnce`: calls the handler, and commits its output together with the batch's position.
 *
 * The cluster accepts a commit only under the partition's present grant, and only if the position has not passed the
 * start of the batch. The consumer refuses seek() and save(), so under one grant the position never moves back. Of all
 * commits that cover a record, at most one is therefore accepted, however they are repeated or delayed.
 *
 * The reader passes a delivered record only after the cluster has reported a position beyond it. The automatic saves
 * therefore add only the start of a partition, and offsets that no handler gets.
 */
import { sleep } from '../../base/sleep.ts';
import { LogError } from '../../protocol/index.ts';
import { isTooOld } from '../../protocol/refusals.ts';
import { Backoff, retryDelayMs } from '../connection/backoff.ts';
import { asLogError } from '../connection/requests.ts';
import { BatchOutput } from './batch-output.ts';
import type { OwnedPartition } from './owned-partition.ts';
import type { PendingRecords } from './pending-records.ts';
import type { ExactlyOnceHandler, RunningBatch } from './subscription.ts';
import type { SubscriptionHost } from './topic-subscription.ts';

export interface BatchCommitterParts {
  readonly host: SubscriptionHost;
  readonly group: string;
  readonly consumer: string;
  /** Called when the partition belongs to another consumer. */
  onFenced(owned: OwnedPartition): void;
  /** Called when the cluster can commit no batch at all. */
  onFailure(error: LogError): void;
}

/** Halved batches double again when their output is below this share of the output that was too large. */
const REGROWTH_SHARE = 1 / 3;

export class BatchCommitter<V, K> {
  readonly #parts: BatchCommitterParts;
  /** The size of the last output that was too large. */
  #refusedBytes = 0;

  constructor(parts: BatchCommitterParts) {
    this.#parts = parts;
  }

  /**
   * @param onStall Called each time that the commit has waited for a request timeout.
   * @returns the offset up to which the batch is committed. The handler gets the rest again.
   * @throws the error of the handler, or the refusal of its output.
   */
  async handle(
    handler: ExactlyOnceHandler<V, K>,
    batch: RunningBatch<V, K>,
    owned: OwnedPartition,
    pending: PendingRecords<V, K>,
    onStall: (error: LogError) => void,
  ): Promise<number> {
    const { offset, nextOffset, records } = batch;
    const { saved = 0 } = owned;
    // An earlier attempt, whose response was lost, has committed these records.
    if (saved > offset) return Math.min(saved, nextOffset);
    // The handler may change the list.
    const count = records.length;
    const output = new BatchOutput(this.#parts.host);
    try {
      await completionOf(handler({ ...batch, append: (record) => output.append(record) }));
    } finally {
      output.close();
    }
    try {
      owned.saved = await this.#commit(batch, owned, output, onStall);
      if (output.bytes < this.#refusedBytes * REGROWTH_SHARE) pending.recordsMax *= 2;
      return Math.min(owned.saved, nextOffset);
    } catch (caught) {
      const error = asLogError(caught);
      if (error.code === 'CONSUMER_FENCED') this.#parts.onFenced(owned);
      else if (isTooOld(error)) this.#parts.onFailure(unsupported(error));
      else if (error.code === 'TOO_LARGE' && count > 1) {
        this.#refusedBytes = output.bytes;
        pending.recordsMax = Math.ceil(count / 2);
      } else throw output.explained(error);
      return offset;
    }
  }

  /** Like reading, this waits out an outage, which must not count as an attempt. @returns the group's position. */
  async #commit(
    batch: RunningBatch<V, K>,
    owned: OwnedPartition,
    output: BatchOutput,
    onStall: (error: LogError) => void,
  ): Promise<number> {
    const { host, group, consumer } = this.#parts;
    const { platform, settings, requests, failures } = host;
    const { topic, partition, offset: from, nextOffset: next, signal } = batch;
    const input = { topic, partition, grant: owned.grant, from, next, term: owned.reader.termBefore(next) };
    const { outputs, payload } = await output.build();
    const fields = { group, consumer, ...input, outputs };
    const backoff = new Backoff(platform.random, settings.backoff);
    const sinceMs = platform.clock.monotonicMs();
    for (;;) {
      if (signal.aborted) throw signal.reason;
      try {
        await requests.run('commitBatch', fields, { signal, payload });
        return next;
      } catch (caught) {
        const error = asLogError(caught);
        if (error.code === 'POSITION_MOVED') return error.details.offset!;
        if (!error.retriable || !settings.retries) throw error;
        onStall(error);
        failures.report({ kind: 'unsaved', group, topic, waitedMs: platform.clock.monotonicMs() - sinceMs, error });
        await sleep(platform.timers, retryDelayMs(backoff, error, settings), signal);
      }
    }
  }
}

function unsupported(cause: LogError): LogError {
  const what = `exactlyOnce needs logdrive 0.9.0 or later on every node. ${cause.message}`;
  return new LogError('UNSUPPORTED', what, { details: cause.details, outcome: cause.outcome, cause });
}

/**
 * Awaits a handler's result, and the promises in its arrays. Any other object, such as an iterator, can hide work whose
 * output the commit would lose. @throws LogError INVALID
 */
async function completionOf(result: unknown): Promise<void> {
  const value = await result;
  if (Array.isArray(value)) await Promise.all(value.map(completionOf));
  else if (Object(value) === value) {
    throw new LogError('INVALID', 'The exactlyOnce handler returned an object. Await its work, and return nothing.');
  }
}
