/**
 * The partitions that a connection fetches. They are kept from one request to the next, so that an idle partition
 * costs no lookup. A client with a session (KIP-227) also sends and receives only what has changed. A session ends
 * with its connection, after which the client gets FETCH_SESSION_ID_NOT_FOUND and sends a full request.
 *
 * Between requests, everything that a connection keeps is counted in the FetchSessionLimit of its node.
 */
import assert from 'node:assert/strict';
import type { PartitionLog } from '../../../api/index.ts';
import type { Metrics } from '../../../base/metrics.ts';
import { reportLimit, usedFraction } from '../../../base/shares.ts';
import type { TopicRef } from '../../../protocol/index.ts';
import { DONE, type Status, statusOf } from '../wire/errors.ts';
import type { FetchedPartition } from '../wire/fetch-codec.ts';
import { topicIdOf } from '../wire/ids.ts';
import type { Requests } from '../wire/messages.ts';

/** The first version of Fetch that names topics by their ids (KIP-516). */
const TOPIC_IDS_VERSION = 13;
const INT32_MAX = 0x7fff_ffff;
/** A kept partition takes about half a kilobyte. */
const KEPT_PARTITIONS_MAX = 100_000;
/** A topic counts as one partition for every so many characters of its name and id. */
const TOPIC_CHARS = 256;

export interface FetchedTopic {
  readonly topic: string;
  readonly topicId: string;
  readonly ref: TopicRef;
  readonly reads: Map<number, PartitionRead>;
}

export interface PartitionRead {
  readonly topic: FetchedTopic;
  readonly partition: number;
  offset: number;
  bytesMax: number;
  /** The session's generation when a request last named the partition, or 0 once the partition is forgotten. */
  generation: number;
  /** How many responses in a row had no room for the partition's records. */
  skips: number;
  /** The last response for the partition, without its records. Undefined after an error. */
  told: FetchedPartition | undefined;
  /** While this is set, the log is open and has no record from `offset` on. */
  watch: { readonly log: object; readonly offset: number; cancel(): void } | undefined;
}

/** Limits the partitions that the connections of a node keep. Users share the limit as shares.ts describes. */
export class FetchSessionLimit {
  readonly #metrics: Metrics;
  readonly #byUser = new Map<string, number>();
  #total = 0;

  constructor(metrics: Metrics) {
    this.#metrics = metrics;
  }

  /** @param count A negative count frees room, and always succeeds. */
  tryAdd(user: string, count: number): boolean {
    if (count === 0) return true;
    const own = (this.#byUser.get(user) ?? 0) + count;
    assert(own >= 0, 'A connection frees only the partitions that it has counted.');
    if (count > 0 && usedFraction(own, this.#total + count, KEPT_PARTITIONS_MAX) > 1) return false;
    if (own === 0) this.#byUser.delete(user);
    else this.#byUser.set(user, own);
    this.#total += count;
    reportLimit(this.#metrics, 'KEPT_PARTITIONS_MAX', Math.min(1, this.#total / KEPT_PARTITIONS_MAX));
    return true;
  }
}

export class FetchSession {
  /** 0 if the client has no session. */
  id = 0;
  reads: PartitionRead[] = [];
  /** When the permissions, leaders and log starts of the idle partitions were last checked. */
  checkedAtMs: number = Number.NEGATIVE_INFINITY;
  /** Set while a request is handled. It is called when a watch ends, because the log has grown or closed. */
  onChange: ((read: PartitionRead, log: PartitionLog, from: number) => void) | undefined;
  readonly #limit: FetchSessionLimit;
  readonly #topics = new Map<string, FetchedTopic>();
  #user: string | undefined;
  #counted = 0;
  #epoch = 0;
  /** The number of full requests. */
  #generation = 0;
  #usesTopicIds = false;

  constructor(limit: FetchSessionLimit) {
    this.#limit = limit;
  }

  /** Applies a request. If it repeats a partition, the last mention counts. After a success, call end(). */
  begin(request: Requests['Fetch'], version: number, user: string): Status {
    const { topics, forgottenTopicsData, sessionId, sessionEpoch } = request;
    const isFull = sessionEpoch <= 0;
    const usesTopicIds = version >= TOPIC_IDS_VERSION;
    if (!isFull) {
      if (this.id === 0 || sessionId !== this.id) return statusOf('FETCH_SESSION_ID_NOT_FOUND');
      if (sessionEpoch !== successorOf(this.#epoch)) return statusOf('INVALID_FETCH_SESSION_EPOCH');
      if (usesTopicIds !== this.#usesTopicIds) return statusOf('FETCH_SESSION_TOPIC_ID_ERROR');
    }
    this.#user ??= user;
    this.#epoch = sessionEpoch;
    this.#usesTopicIds = usesTopicIds;
    const before = this.reads;
    if (isFull) {
      this.id = sessionEpoch === 0 ? successorOf(this.#generation) : 0;
      this.#generation += 1;
      this.reads = [];
    }
    for (const wanted of topics) if (wanted.partitions.length > 0) this.#add(wanted);
    if (isFull) this.#dropOutdated(before);
    else if (forgottenTopicsData.length > 0) this.#forget(forgottenTopicsData);
    // As in Kafka, a request that forgets all partitions ends the session.
    if (!isFull && this.reads.length === 0) return this.begin({ ...request, sessionEpoch: -1 }, version, user);
    if (this.#tryCount()) return DONE;
    // Without room, a full request is still served, and nothing is kept afterward.
    this.#release();
    if (isFull) return DONE;
    this.clear();
    return statusOf('FETCH_SESSION_ID_NOT_FOUND');
  }

  end(): void {
    this.onChange = undefined;
    if (this.#counted < this.reads.length) this.clear();
  }

  clear(): void {
    for (const { watch } of this.reads) watch?.cancel();
    this.reads = [];
    this.#topics.clear();
    this.#release();
  }

  /** Arranges a call of `onChange` when the log gets its next record for this read. */
  watch(read: PartitionRead, log: PartitionLog): void {
    const offset = Math.max(read.offset, log.tail);
    if (read.watch?.log === log && read.watch.offset === offset) return;
    read.watch?.cancel();
    // A closed log calls back at once, so the watch is set first.
    read.watch = { log, offset, cancel: () => waiter.cancel() };
    const waiter = log.watch(offset, () => {
      read.watch = undefined;
      this.onChange?.(read, log, offset);
    });
  }

  #add({ topic: name, topicId, partitions }: Requests['Fetch']['topics'][number]): void {
    const key = topicId + name;
    let topic = this.#topics.get(key);
    if (topic === undefined) {
      const ref = this.#usesTopicIds ? { id: topicIdOf(topicId) } : { name };
      topic = { topic: name, topicId, ref, reads: new Map() };
      this.#topics.set(key, topic);
    }
    for (const { partition, fetchOffset, partitionMaxBytes } of partitions) {
      let read = topic.reads.get(partition);
      if (read === undefined) {
        read = { topic, partition, offset: 0, bytesMax: 0, generation: 0, skips: 0, told: undefined, watch: undefined };
        topic.reads.set(partition, read);
      }
      if (read.generation !== this.#generation) this.reads.push(read);
      read.generation = this.#generation;
      read.offset = fetchOffset;
      read.bytesMax = partitionMaxBytes;
    }
  }

  #forget(topics: Requests['Fetch']['forgottenTopicsData']): void {
    for (const { topic, topicId, partitions } of topics) {
      const reads = this.#topics.get(topicId + topic)?.reads;
      for (const partition of partitions) {
        const read = reads?.get(partition);
        if (read !== undefined) read.generation = 0;
      }
    }
    this.#dropOutdated(this.reads);
    this.reads = this.reads.filter(({ generation }) => generation === this.#generation);
  }

  #dropOutdated(reads: readonly PartitionRead[]): void {
    for (const { generation, watch, topic, partition } of reads) {
      if (generation === this.#generation) continue;
      watch?.cancel();
      topic.reads.delete(partition);
      if (topic.reads.size === 0) this.#topics.delete(topic.topicId + topic.topic);
    }
  }

  #tryCount(): boolean {
    let count = this.reads.length;
    for (const key of this.#topics.keys()) count += Math.ceil(key.length / TOPIC_CHARS);
    const hasRoom = this.#limit.tryAdd(this.#user!, count - this.#counted);
    if (hasRoom) this.#counted = count;
    return hasRoom;
  }

  #release(): void {
    if (this.#counted > 0) this.#limit.tryAdd(this.#user!, -this.#counted);
    this.#counted = 0;
    this.id = 0;
  }
}

/** Whether the client is at the tail, knows that, and nothing has been committed since. */
export function isIdle({ watch, offset, told }: PartitionRead): boolean {
  return watch?.offset === offset && told?.highWatermark === offset;
}

/** Ids and epochs wrap around to 1. */
function successorOf(value: number): number {
  return (value % INT32_MAX) + 1;
}
