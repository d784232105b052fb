/**
 * Logs that the consumer on a connection has a wrong state, because Kafka's protocol cannot tell the consumer itself.
 * Each cause is logged at most once a minute per client and topic. A cause in the log of a partition is logged only
 * once per connection.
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
const DELETED_TOPIC: Cause = {
  message: 'a Kafka consumer reads a topic that was deleted, so it can skip records of a new topic with that name',
  advice: 'Restart it, and reset any offsets that it stores itself.',
};
/** How many topics a connection remembers by name. */
const TOPICS_MAX = 1_000;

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
  /** The id that each topic had when the connection last got a page of it. */
  readonly #topicIds = new Map<string, number>();

  /** Notices a topic that was deleted and recreated between two fetches. */
  onPage(call: FetchCall, read: PartitionRead, { topic, topicId, log }: ReadablePartition): void {
    const known = this.#topicIds.get(topic);
    if (known === topicId) return;
    if (known !== undefined && read.offset > log.earliest) logCause(call, topic, DELETED_TOPIC);
    if (known !== undefined || this.#topicIds.size < TOPICS_MAX) this.#topicIds.set(topic, topicId);
  }

  /** A consumer at offset 0 has no position that could be wrong in a new topic. */
  onMissingTopic(call: FetchCall, { topic: { ref }, offset }: PartitionRead): void {
    if (offset > 0) logCause(call, 'id' in ref ? `with id ${ref.id}` : shown(ref.name), DELETED_TOPIC);
  }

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

  #warn(call: FetchCall, source: ReadablePartition, cause: Cause): void {
    const { logged } = this.#progressIn(source);
    if (logged.has(cause)) return;
    logged.add(cause);
    logCause(call, source.topic, cause);
  }

  #progressIn({ log }: ReadablePartition): Progress {
    const key = log.origin ?? log;
    const progress = this.#progress.get(key) ?? { beganAtMs: undefined, logged: new Set() };
    this.#progress.set(key, progress);
    return progress;
  }
}

function logCause({ api, warnings, clientId }: FetchCall, topic: string, { advice, message }: Cause): void {
  warnings.warn(api.caller, `Client ${shown(clientId)} reads topic ${topic}. ${advice}`, message);
}
