/**
 * Keeps the appends of one connection to the shared port in order. Each partition has a sequencer, whose appends
 * overlap while they go to one leader. After a failure the sequencer sends nothing until all its appends in flight have
 * ended. It then retries the failed appends one at a time, because independent retries could overtake each other.
 *
 * An append with an unknown outcome is retried only if it has sequence numbers. Otherwise the client decides.
 */

import assert from 'node:assert';
import { type AppendRequest, type AppendResult, isLeaderLost } from '../../../api/index.ts';
import { sleep } from '../../../base/sleep.ts';
import { type AnyBatch, copyOf, wholeOf } from '../../../protocol/hollow-batch.ts';
import { LogError } from '../../../protocol/index.ts';
import type { Call } from '../call.ts';

const RETRY_MS = 50;

export interface SequencerAppend {
  readonly request: AppendRequest<AnyBatch>;
  readonly call: Pick<Call, 'api' | 'env'>;
  /** Whether the client still waits for long enough. */
  mayRetry(): boolean;
}

interface PendingAppend {
  readonly append: SequencerAppend;
  /** The error of the first try. */
  error: unknown;
  isCharged: boolean;
  resolve(result: AppendResult): void;
  reject(error: unknown): void;
}

export class AppendSequencers {
  readonly #sequencers = new Map<string, Sequencer>();

  /** @param key Identifies the partition. */
  append(key: string, leader: string | undefined, append: SequencerAppend): Promise<AppendResult> {
    const sequencer = this.#sequencers.get(key) ?? new Sequencer(leader, () => this.#sequencers.delete(key));
    this.#sequencers.set(key, sequencer);
    return new Promise((resolve, reject) =>
      sequencer.add({ append, error: undefined, isCharged: false, resolve, reject }),
    );
  }
}

class Sequencer {
  /** The appends without a result, in their order. */
  readonly #pending = new Set<PendingAppend>();
  readonly #onEmpty: () => void;
  #leader: string | undefined;
  #inFlight = 0;
  #isHalted = false;

  constructor(leader: string | undefined, onEmpty: () => void) {
    this.#leader = leader;
    this.#onEmpty = onEmpty;
  }

  add(pending: PendingAppend): void {
    this.#pending.add(pending);
    if (!this.#isHalted) void this.#send(pending);
  }

  async #send(pending: PendingAppend): Promise<void> {
    const { request, call } = pending.append;
    this.#inFlight += 1;
    try {
      if (this.#leader === undefined) throw new LogError('NO_LEADER');
      pending.isCharged = true;
      pending.resolve(await call.api.append({ ...request, onlyAt: this.#leader }));
      this.#pending.delete(pending);
    } catch (error) {
      pending.error = error;
      this.#isHalted = true;
    }
    this.#inFlight -= 1;
    if (this.#pending.size === 0) this.#onEmpty();
    else if (this.#inFlight === 0 && this.#isHalted) await this.#recover();
  }

  async #recover(): Promise<void> {
    let hasRetried = false;
    for (const pending of this.#pending) {
      if (pending.error === undefined) break;
      // The batch may have arrived before the retry of its predecessor.
      const wasEarly = hasRetried && LogError.is(pending.error) && pending.error.code === 'SEQUENCE_GAP';
      this.#pending.delete(pending);
      try {
        pending.resolve(await this.#retry(pending, wasEarly ? new LogError('NOT_LEADER') : pending.error));
        hasRetried = true;
      } catch (error) {
        pending.reject(error);
        // The client will repeat this batch, and later ones must not get ahead of it.
        if (LogError.is(error) && error.retriable) this.#failAll(error);
      }
    }
    this.#isHalted = false;
    if (this.#pending.size === 0) this.#onEmpty();
    for (const pending of [...this.#pending]) if (!this.#isHalted) void this.#send(pending);
  }

  async #retry(pending: PendingAppend, firstError: unknown): Promise<AppendResult> {
    const { request, call, mayRetry } = pending.append;
    const { api, env } = call;
    let error = firstError;
    for (let tries = 0; isLeaderLost(error) && (error.outcome === 'none' || request.producer !== undefined); tries++) {
      if (tries > 0) await sleep(env.timers, RETRY_MS);
      this.#leader = (await api.ledPartition(request.topic, request.partition, 'append', 'any')).leader;
      if (!mayRetry()) break;
      if (this.#leader === undefined) continue;
      assert(this.#inFlight === 0, 'a retry is alone in its sequencer');
      const { isCharged } = pending;
      pending.isCharged = true;
      try {
        return await api.append({ ...withOwnBatch(request), onlyAt: this.#leader, isCharged });
      } catch (next) {
        error = next;
      }
    }
    throw error;
  }

  #failAll(error: LogError): void {
    for (const pending of this.#pending) pending.reject(pending.error ?? error);
    this.#pending.clear();
  }
}

/** The leader writes offsets into a batch, and a log or a link may still hold the bytes of an earlier try. */
function withOwnBatch(request: AppendRequest<AnyBatch>): AppendRequest<AnyBatch> {
  const batch = copyOf(request.batch);
  return { ...request, batch, arrival: request.arrival && { ...request.arrival, plain: wholeOf(batch) } };
}
