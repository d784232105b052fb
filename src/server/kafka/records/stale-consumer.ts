/**
 * Logs that the consumer on a connection has a wrong state, because Kafka's protocol cannot tell the consumer itself.
 * Each cause is logged at most once a minute per client and topic. Missed deletions are logged only once per
 * connection and partition.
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
  message: 'a Kafka consumer reads beyond the tail, so it may have handled records that its topic has lost',
  advice: 'Rebuild its state if the topic was restored or promoted, or has accepted a loss.',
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
  /** Whether the missed deletions have been logged. */
  hasWarned: boolean;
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
  onMissingTopic(call: FetchCall, read: PartitionRead): void {
    if (read.offset > 0) logCause(call, topicOf(read), DELETED_TOPIC);
  }

  /** A negative offset is out of range too, but no record has led to it. */
  onOutOfRange(call: FetchCall, read: PartitionRead): void {
    if (read.offset > 0) logCause(call, topicOf(read), LOST_RECORDS);
  }

  onFirstOffset({ env }: FetchCall, source: ReadablePartition): void {
    this.#progressIn(source).beganAtMs = env.clock.monotonicMs();
  }

  onCompactedPage(call: FetchCall, read: PartitionRead, source: ReadablePartition, page: RemovedTombstones): void {
    const progress = this.#progressIn(source);
    const { beganAtMs } = progress;
    const beganAgoMs = beganAtMs === undefined ? undefined : Math.floor(call.env.clock.monotonicMs() - beganAtMs);
    if (progress.hasWarned || !mayMissDeletions(page, read.offset, beganAgoMs)) return;
    progress.hasWarned = true;
    logCause(call, source.topic, MISSED_DELETIONS);
  }

  #progressIn({ log }: ReadablePartition): Progress {
    const key = log.origin ?? log;
    const progress = this.#progress.get(key) ?? { beganAtMs: undefined, hasWarned: false };
    this.#progress.set(key, progress);
    return progress;
  }
}

function topicOf({ topic: { ref } }: PartitionRead): string {
  return 'id' in ref ? `with id ${ref.id}` : shown(ref.name);
}

function logCause({ api, warnings, clientId }: FetchCall, topic: string, { advice, message }: Cause): void {
  warnings.warn(api.caller, `Client ${shown(clientId)} reads topic ${topic}. ${advice}`, message);
}
