/**
 * Logs that the consumer on a connection has a wrong state, because Kafka's protocol cannot tell the consumer itself.
 * Each cause is logged once per connection and partition, and at most once a minute per client and topic.
 */
import type { BrokerApi, ReadablePartition } from '../../../api/index.ts';
import type { Env } from '../../../base/env.ts';
import { mayMissDeletions, type RemovedTombstones } from '../../../base/missed-deletions.ts';
import { shown } from '../../../protocol/index.ts';
import type { Warnings } from '../warnings.ts';
import type { PartitionRead } from './fetch-session.ts';

interface Cause {
  readonly message: string;
  readonly advice: string;
}

const LOST_RECORDS: Cause = {
  message: 'a Kafka consumer has handled records that its topic has lost',
  advice: 'Rebuild its state.',
};
const MISSED_DELETIONS: Cause = {
  message: 'a Kafka consumer may have missed deletions, because compaction has removed their tombstones',
  advice: 'Rebuild its state, unless it has only reconnected during its first read.',
};

interface FetchCall {
  readonly env: Pick<Env, 'clock'>;
  readonly api: Pick<BrokerApi, 'caller'>;
  readonly warnings: Warnings;
  readonly clientId: string;
}

interface Progress {
  /** The monotonic time at which the connection last fetched the first offset. */
  beganAtMs: number | undefined;
  readonly logged: Set<Cause>;
}

export class StaleConsumer {
  readonly #progress = new WeakMap<object, Progress>();

  onFirstOffset({ env }: FetchCall, source: ReadablePartition): void {
    this.#progressIn(source).beganAtMs = env.clock.monotonicMs();
  }

  onLostOffset(call: FetchCall, source: ReadablePartition): void {
    this.#warn(call, source, LOST_RECORDS);
  }

  onCompactedPage(call: FetchCall, read: PartitionRead, source: ReadablePartition, page: RemovedTombstones): void {
    const { beganAtMs } = this.#progressIn(source);
    const beganAgoMs = beganAtMs === undefined ? undefined : Math.floor(call.env.clock.monotonicMs() - beganAtMs);
    if (mayMissDeletions(page, read.offset, beganAgoMs)) this.#warn(call, source, MISSED_DELETIONS);
  }

  #warn({ api, warnings, clientId }: FetchCall, source: ReadablePartition, cause: Cause): void {
    const { logged } = this.#progressIn(source);
    if (logged.has(cause)) return;
    logged.add(cause);
    warnings.warn(api.caller, `Client ${shown(clientId)} reads topic ${source.topic}. ${cause.advice}`, cause.message);
  }

  #progressIn({ log }: ReadablePartition): Progress {
    const key = log.origin ?? log;
    const progress = this.#progress.get(key) ?? { beganAtMs: undefined, logged: new Set() };
    this.#progress.set(key, progress);
    return progress;
  }
}
