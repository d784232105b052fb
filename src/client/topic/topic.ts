/** A topic handle: a name and a codec. Creating one sends no request. */
import {
  type AckMessage,
  assumedEtag,
  checkedEtag,
  cursorIn,
  formatCursor,
  formatReadToken,
  isBytes,
  LogError,
  partitionOfKey,
  type ReadToken,
  readTopicNameProblem,
  type SeenLog,
  seenIn,
  shown,
  startAtCursor,
  type TopicInfo,
  type StartAt as WireStartAt,
  withEtag,
  withResumeCursor,
} from '../../protocol/index.ts';
import { expectOnePartition, impliedPartition, withLevelHint } from '../../protocol/read-defaults.ts';
import { isOutdatedCount } from '../../protocol/refusals.ts';
import { type BatchCondition, batchConditionOf, etagsAfter, expectTogether } from '../../protocol/stream-versions.ts';
import type { Admin } from '../admin/admin.ts';
import { checkOptions, integer, type OptionNames } from '../connection/options.ts';
import type { CompactedPage } from '../connection/paged-reads.ts';
import { type ReadLevel, wantedLevel } from '../connection/read-level.ts';
import { checkData, type ReceivedBatch } from '../connection/received-data.ts';
import { type Cursor, type StartAt, wireStartAt } from '../connection/start-at.ts';
import type { PartitionRef } from '../connection/topic-directory.ts';
import { toLeader } from '../connection/topic-directory.ts';
import { ConsumerSubscription } from '../consumer/group-subscription.ts';
import { type EndAt, endOffsetIn, wireEndAt } from '../consumer/partition-reader.ts';
import type {
  GroupSubscribeOptions,
  GroupSubscription,
  SubscribeOptions,
  Subscription,
} from '../consumer/subscription.ts';
import { type SubscriptionHost, TopicSubscription } from '../consumer/topic-subscription.ts';
import { BatchAppender, type BatchAppenderOptions } from '../producer/batch-appender.ts';
import type { OneShotAppends } from '../producer/one-shot.ts';
import type { AppendOptions, Producer } from '../producer/producer.ts';
import { type ProducerOptions, producerIdOf, producerSettings } from '../producer/producer-options.ts';
import { type ProducerHost, TopicProducer } from '../producer/topic-producer.ts';
import { ClientProjection } from '../projection/client-projection.ts';
import type { Projection, ProjectionHandler, ProjectionOptions } from '../projection/projection.ts';
import type { AwaitedResults } from '../queue/awaited-results.ts';
import { ClientQueue, type WorkQueue } from '../queue/work-queue.ts';
import type { Codec, Encoder } from '../records/codec.ts';
import { checkedMarkers, decodeNew, decodeRecord, inOrder, type Markers } from '../records/decode.ts';
import {
  type Ack,
  type BatchAck,
  type CheckedRecord,
  checkRecordBytes,
  chosenPartition,
  encodeBatch,
  encodeInto,
  type LogRecord,
  type NewRecord,
  newScratch,
  type RecordScratch,
  whenChecked,
} from '../records/record.ts';
import { expectMarked } from '../records/unmarked.ts';
import { ClientStream, type Stream, type StreamCondition } from '../stream/stream.ts';
import type { Enqueued, EnqueueOptions, NewJob } from './enqueue.ts';
import { JobList, type Router } from './job-list.ts';
import { type Later, type LaterOptions, laterOf, whenOf } from './later.ts';
import { Handle, type TypedTopic } from './topic-record.ts';

export interface ReadOptions {
  /** The partition to read. A topic with several partitions needs it, unless `token` implies it. */
  readonly partition?: number;
  /** Where to start. Default: `'earliest'`. */
  readonly from?: StartAt | Cursor | null | undefined;
  /** Where to end. A read that ends at a time waits no longer than until then. */
  readonly to?: EndAt;
  /** The approximate size limit. At least one batch is read if there is one. Default: 1 MiB. */
  readonly maxBytes?: number;
  /** The maximum number of records to return. Default: all that were read. */
  readonly maxRecords?: number;
  /** Which markers of streams it returns, as records without a value: deletions, all or none. Default: `'delete'`. */
  readonly markers?: 'delete' | boolean;
  /** What to do if compaction removed tombstones after `from`: fail with TRIMMED, or read on. Default: `'error'`. */
  readonly onMissedDeletions?: 'error' | 'ignore';
  /** How long to wait for a record at the tail, at most 30000. Default: 0. */
  readonly waitMs?: number;
  /** The read level. Default: `'linearizable'`, or `'atLeast'` with a token. */
  readonly level?: ReadLevel;
  /** A read token from an append or a read of this partition, for the level `'atLeast'`. */
  readonly token?: string | undefined;
  readonly signal?: AbortSignal | undefined;
}

export const READ_DEFAULTS: Required<Pick<ReadOptions, 'from' | 'maxBytes' | 'waitMs' | 'level'>> = {
  from: 'earliest',
  maxBytes: 1024 * 1024,
  waitMs: 0,
  level: 'linearizable',
};

const BATCH_READ_OPTIONS: OptionNames<Omit<ReadOptions, 'maxRecords' | 'markers' | 'onMissedDeletions'>> = {
  partition: true,
  from: true,
  to: true,
  maxBytes: true,
  waitMs: true,
  level: true,
  token: true,
  signal: true,
};
const READ_OPTIONS: OptionNames<ReadOptions> = {
  ...BATCH_READ_OPTIONS,
  maxRecords: true,
  markers: true,
  onMissedDeletions: true,
};

export interface BatchAppendOptions extends AppendOptions {
  /**
   * Appends only if these streams have these etags, or fails with VERSION_CONFLICT. The key of each
   * record is the name of its stream. A batch for several streams needs a topic with one partition.
   */
  readonly ifVersions?: Readonly<Record<string, StreamCondition>>;
}

const APPEND_OPTIONS: OptionNames<AppendOptions> = { signal: true };
const BATCH_APPEND_OPTIONS: OptionNames<BatchAppendOptions> = { ...APPEND_OPTIONS, ifVersions: true };

/** Which node answered, and how recent its data is. */
export interface ReadStamp {
  /** The actual level: 'lease' may be answered as 'linearizable'. */
  readonly level: ReadLevel;
  /** The id of the responding node. */
  readonly node: string;
  /** The first offset that was not yet visible on that node. */
  readonly appliedOffset: number;
  readonly term: number;
}

export interface ReadResult<V, K = Uint8Array> extends ReadStamp {
  readonly topic: string;
  readonly partition: number;
  readonly records: readonly LogRecord<V, K>[];
  /** Where the next read continues. */
  readonly nextOffset: number;
  /** The position after this page, to save and pass as `from`. */
  readonly cursor?: Cursor;
  /** First offset still stored. */
  readonly earliest: number;
  /** The offset after the last committed record. */
  readonly tail: number;
  /** Read token of the last record, for other reads at level atLeast; undefined without records. */
  readonly token: string | undefined;
}

export interface TailOptions {
  /** The read level. Default: `'linearizable'`, or `'atLeast'` with a token. */
  readonly level?: ReadLevel;
  /** A read token from an append or a read of this partition, for the level `'atLeast'`. */
  readonly token?: string | undefined;
  readonly signal?: AbortSignal | undefined;
}

export interface Tail extends ReadStamp {
  readonly topic: string;
  readonly partition: number;
  /** The offset after the last committed record. */
  readonly offset: number;
  readonly earliest: number;
}

/** Like ReadResult, but with whole record batches as they are stored. Their checksums were verified. */
export interface BatchReadResult extends ReadStamp {
  readonly topic: string;
  readonly topicId: number;
  readonly partition: number;
  /** The batches in order. The first may start before the requested offset. */
  readonly batches: readonly ReceivedBatch[];
  /** Where the next read continues. */
  readonly nextOffset: number;
  readonly earliest: number;
  readonly tail: number;
}

/**
 * A handle for appending to and reading from a topic. `V` is the type of its values, `K` that of its keys, and `In` the
 * type to append if the codec's schema transforms it.
 */
export interface Topic<V, K = Uint8Array, In = V> {
  readonly name: string;
  /**
   * Sends one record immediately. Retries do not duplicate it. Use a producer for many records, or if order matters.
   */
  append(record: NewRecord<In, K>, options?: AppendOptions): Promise<Ack>;
  /** Appends all records or none, at consecutive offsets of one partition. */
  appendBatch(records: readonly NewRecord<In, K>[], options?: BatchAppendOptions): Promise<BatchAck>;
  /**
   * Appends a record or a batch after a delay or at a time. Resolves once the records are durable. They are appended
   * once, in due order, and only then become jobs of the topic's queues. With `topicId`, the topic must have that id.
   */
  appendLater(
    records: NewRecord<In, K> | readonly NewRecord<In, K>[],
    options: LaterOptions & { readonly topicId?: number | undefined },
  ): Promise<Later>;
  /**
   * Enqueues up to 1,000 jobs, and returns one result for each. An invalid job refuses the whole list. Each partition
   * takes all of its jobs or none.
   * @throws PartlyEnqueued if only some partitions have taken their jobs.
   */
  enqueue(jobs: readonly NewJob<In, K>[], options?: EnqueueOptions): Promise<Enqueued[]>;
  /** Appends a job for the topic's queues, and returns its id. While its `name` is taken, no other job is added. */
  enqueue(job: NewJob<In, K>, options?: EnqueueOptions): Promise<Enqueued>;
  /** Creates a producer, which batches records for high throughput and keeps their order. */
  producer(options?: ProducerOptions): Producer<In, K>;
  /** Reads one page of records from a partition. By default it can read every record acknowledged before the call. */
  read(options?: ReadOptions): Promise<ReadResult<V, K>>;
  /** Reads one page of batches as they are stored, for tools that copy them. */
  readBatches(options?: Omit<ReadOptions, 'maxRecords' | 'markers' | 'onMissedDeletions'>): Promise<BatchReadResult>;
  /** Creates an appender that appends encoded batches to one partition, in order. */
  batchAppender(partition: number, options?: BatchAppenderOptions): Promise<BatchAppender>;
  /** Reads continuously, optionally in a consumer group. With `markers`, the type admits records without a value. */
  subscribe(
    options: GroupSubscribeOptions & { readonly markers: true | 'delete' },
  ): GroupSubscription<V | undefined, K>;
  /** The same without a group. */
  subscribe(options: SubscribeOptions & { readonly markers: true | 'delete' }): Subscription<V | undefined, K>;
  /** Joins a consumer group, whose consumers divide the partitions and resume from the saved positions. */
  subscribe(options: GroupSubscribeOptions): GroupSubscription<V, K>;
  /** Without `group`, the subscription reads on its own, and saves no positions. */
  subscribe(options?: SubscribeOptions): Subscription<V, K>;
  /** Keeps tables in step with the topic. Each record changes them exactly once, in a transaction with its cursor. */
  project<T>(options: ProjectionOptions<T>, handler: ProjectionHandler<V, K, T>): Projection;
  /** Returns a handle for a work queue, which admin.ensureQueue() creates. See also client.queue(). */
  queue(name: string): WorkQueue<V, K, In | V>;
  /** Returns a handle for the stream with this key. The topic must have `streams` enabled. */
  stream(name: string): Stream<V, In>;
  /**
   * Returns the offset after a partition's last committed record. By default it covers every record acknowledged before
   * the call. A topic with several partitions needs `partition`, unless `token` implies it.
   */
  tail(partition?: number, options?: TailOptions): Promise<Tail>;
}

export interface TopicHost extends ProducerHost, SubscriptionHost {
  readonly admin: Admin;
  readonly oneShots: OneShotAppends;
  /**
   * Appends of delayed records. They have their own producers, because they go to another log with its own sequences.
   */
  readonly laterAppends: OneShotAppends;
  readonly results: AwaitedResults;
  checkOpen(): void;
  hasDrainBegun(): boolean;
}

interface Page extends BatchReadResult {
  readonly seen: SeenLog | undefined;
  /** Undefined unless the topic is compacted. */
  readonly compaction: Pick<CompactedPage, 'removedBefore' | 'removedAgoMs' | 'fromOffset' | 'isResumed'> | undefined;
}

const READ_BYTES_LIMIT = 4 * 1024 * 1024;
const WAIT_MS_LIMIT = 30_000;
/** Damaged responses before a read fails; each retry uses another node. */
const FAULTS_MAX = 3;

export class ClientTopic<V, K, In = V> extends Handle implements Topic<V, K, In> {
  readonly name: string;
  readonly #host: TopicHost;
  readonly #codec: Codec<V, K, In>;
  /** Number of append() calls without a key, which use the partitions in turn. */
  #keylessAppends: number;

  constructor(host: TopicHost, name: string, codec: Codec<V, K, In>) {
    super();
    const problem = readTopicNameProblem(name);
    if (problem !== undefined) throw new LogError('INVALID', problem);
    this.name = name;
    this.#host = host;
    this.#codec = codec;
    this.#keylessAppends = Math.floor(host.platform.random.next() * 2 ** 31);
  }

  typedTopic(): TypedTopic {
    const { clusterId } = this.#host.pool;
    return { name: this.name, codec: this.#codec as Encoder<unknown, unknown>, clusterId };
  }

  append(record: NewRecord<In, K>, options?: AppendOptions): Promise<Ack> {
    return this.#append([record], options, APPEND_OPTIONS, recordAckOf);
  }

  appendBatch(records: readonly NewRecord<In, K>[], options?: BatchAppendOptions): Promise<BatchAck> {
    return this.#append(records, options, BATCH_APPEND_OPTIONS, batchAckOf);
  }

  /** This is one async function instead of run() and #withTopic(), since each layer adds to the cost of every call. */
  async #append<T>(
    records: readonly NewRecord<In, K>[],
    options: BatchAppendOptions | undefined,
    names: OptionNames<AppendOptions>,
    resultOf: (topic: TopicInfo, ack: AckMessage, condition: BatchCondition | undefined) => T,
  ): Promise<T> {
    if (options !== undefined) checkOptions<AppendOptions>('append()', options, names);
    const signal = options?.signal;
    const { oneShots, directory, pool } = this.#host;
    const sealed = this.#sealed(records);
    // An undefined `ifVersions` is refused, because the caller relies on a condition.
    const hasVersions = options !== undefined && 'ifVersions' in options;
    const condition = hasVersions ? batchConditionOf(sealed.encoded, options.ifVersions, checkedEtag) : undefined;
    oneShots.begin(this.name);
    try {
      // A needless await would let an enqueue() that begins after this call pass it.
      if (sealed.encoded.some(({ checked }) => checked !== undefined)) await whenChecked(sealed.encoded);
      let topic = await pool.untilAborted(signal, directory.lookup(this.name));
      let ack: AckMessage | undefined;
      while (ack === undefined) {
        try {
          ack = await this.#send(topic, sealed, signal, condition);
        } catch (error) {
          const { id } = topic;
          topic = await this.#successorOf(
            topic,
            withEtag(error, (version) => assumedEtag(id, version)),
            signal,
          );
        }
      }
      oneShots.succeeded(this.name);
      return resultOf(topic, ack, condition);
    } catch (error) {
      oneShots.failed(this.name, error);
      throw error;
    }
  }

  #send(
    topic: TopicInfo,
    { batch, targets, encoded }: Sealed,
    signal: AbortSignal | undefined,
    condition: BatchCondition | undefined,
  ): Promise<AckMessage> {
    expectMarked(topic, encoded);
    if (condition !== undefined) expectTogether(condition, topic.name, topic.partitions.length);
    const isForStream = topic.streams === true && encoded.some(({ key }) => key !== undefined);
    const placedBy = targets.some(isBytes) && !targets.some(isExplicit) ? topic.partitions.length : undefined;
    const how = { signal, isForStream, placedBy, ifVersion: condition?.versions };
    return this.#host.oneShots.append(this.#refsOf(topic, targets), batch, targets.length, how);
  }

  async appendLater(
    records: NewRecord<In, K> | readonly NewRecord<In, K>[],
    options: LaterOptions & { readonly topicId?: number | undefined },
  ): Promise<Later> {
    const when = whenOf(options, { topicId: true });
    const { signal, topicId } = options;
    if (topicId !== undefined) integer('topicId', topicId, 0, Number.MAX_SAFE_INTEGER);
    const { laterAppends, requests } = this.#host;
    const { batch, targets, encoded } = this.#sealed(isList(records) ? records : [records]);
    const later = { ...when, routing: targets.some(isExplicit) ? 'explicit' : 'key' };
    return await laterAppends.run(this.name, async () => {
      await whenChecked(encoded);
      return await this.#withTopic(signal, async (topic) => {
        if ((topicId ?? topic.id) !== topic.id) {
          throw new LogError('TOPIC_NOT_FOUND', `Topic "${topic.name}" has the id ${topic.id}, not ${topicId}.`);
        }
        expectMarked(topic, encoded);
        // Any partition will do: nothing waits for its leader now.
        const [ref] = this.#refsOf(topic, targets);
        const ack = await laterAppends.append([ref!], batch, 1, { signal, later });
        return laterOf(requests, topic.name, ack);
      });
    });
  }

  enqueue(jobs: readonly NewJob<In, K>[], options?: EnqueueOptions): Promise<Enqueued[]>;
  enqueue(job: NewJob<In, K>, options?: EnqueueOptions): Promise<Enqueued>;
  async enqueue(
    given: NewJob<In, K> | readonly NewJob<In, K>[],
    options: EnqueueOptions = {},
  ): Promise<Enqueued | Enqueued[]> {
    checkOptions('enqueue()', options, { afterMs: true, replace: true, signal: true });
    this.#host.checkOpen();
    const { oneShots, directory, pool } = this.#host;
    const list = new JobList(this.#host, given, this.#codec, options);
    const router: Router = {
      lookup: () => pool.untilAborted(options.signal, directory.lookup(this.name)),
      refresh: () => pool.untilAborted(options.signal, directory.refresh(this.name)),
      refreshCount: (topic, refusal) => pool.untilAborted(options.signal, directory.refreshCount(topic, refusal)),
      refsOf: (topic, target) => this.#refsOf(topic, [target]),
    };
    const results = await oneShots.run(this.name, () => list.send(router));
    return isList(given) ? results : results[0]!;
  }

  /** The records as one batch, and the explicit partition of each, or its key. */
  #sealed(records: readonly NewRecord<In, K>[]): Sealed {
    this.#host.checkOpen();
    if (!Array.isArray(records)) throw new LogError('INVALID', `A batch is a list of records, not ${shown(records)}.`);
    if (records.length === 0) throw new LogError('INVALID', 'A batch needs at least one record.');
    // The records are encoded immediately, because the caller may reuse its buffers when the call returns.
    const encoded = records.map((record) => this.#encode(record));
    const targets = records.map((record, at) => chosenPartition(record) ?? ownKey(encoded[at]!));
    return { batch: encodeBatch(encoded, this.#host), targets, encoded };
  }

  #refsOf(topic: TopicInfo, targets: Sealed['targets']): readonly PartitionRef[] {
    return this.#candidatesOf(topic, targets).map((partition) => ({ topic: topic.name, topicId: topic.id, partition }));
  }

  producer(options: ProducerOptions = {}): Producer<In, K> {
    this.#host.checkOpen();
    return new TopicProducer(this.#host, this.name, this.#codec, options);
  }

  subscribe(options: GroupSubscribeOptions): GroupSubscription<V, K>;
  subscribe(options?: SubscribeOptions): Subscription<V, K>;
  subscribe(options: SubscribeOptions | GroupSubscribeOptions = {}): Subscription<V, K> {
    this.#host.checkOpen();
    if (isInGroup(options)) return new ConsumerSubscription(this.#host, this.name, this.#codec, options);
    return new TopicSubscription(this.#host, this.name, this.#codec, options);
  }

  project<T>(options: ProjectionOptions<T>, handler: ProjectionHandler<V, K, T>): Projection {
    this.#host.checkOpen();
    return new ClientProjection(this.#host, this.name, this.#codec, options, handler);
  }

  queue(name: string): WorkQueue<V, K, In | V> {
    this.#host.checkOpen();
    return new ClientQueue(this.#host, this, this.#codec, name);
  }

  stream(name: string): Stream<V, In> {
    this.#host.checkOpen();
    return new ClientStream(this.#host, this.name, this.#codec as Codec<V, unknown, In>, name);
  }

  async tail(given?: number, options: TailOptions = {}): Promise<Tail> {
    checkOptions('tail()', options, { level: true, token: true, signal: true });
    this.#host.checkOpen();
    const wanted = wantedLevel(options.level, options.token, READ_DEFAULTS.level);
    const where = whereOf(given === undefined ? wanted.token?.partition : given);
    const { partition } = where;
    return await this.#withTopic(options.signal, async (info) => {
      if (where.isUnnamed) expectOnePartition(info, 'with tail(partition)');
      const topic = { id: info.id };
      const asking = this.#host.requests.send({ kind: 'tail', topic, ...where, ...wanted }, 'tail', {
        // At the other levels, a follower would answer from its own replica.
        prefer: { ...toLeader(info, partition), mayForward: wanted.level === 'linearizable' },
        signal: options.signal,
      });
      const { body } = await asking.catch((error) => Promise.reject(withHint(error, options)));
      const { earliest, tail: offset, appliedOffset, term, level } = body;
      return { topic: info.name, partition, offset, earliest, node: body.node, appliedOffset, term, level };
    });
  }

  async read(options: ReadOptions = {}): Promise<ReadResult<V, K>> {
    checkOptions('read()', options, READ_OPTIONS);
    const { maxRecords = Number.MAX_SAFE_INTEGER, markers = 'delete', onMissedDeletions = 'error', ...where } = options;
    if (onMissedDeletions !== 'error' && onMissedDeletions !== 'ignore') {
      throw new LogError('INVALID', "onMissedDeletions of read() is 'error' or 'ignore'.");
    }
    integer('maxRecords', maxRecords, 1, Number.MAX_SAFE_INTEGER);
    checkedMarkers(markers);
    const { batches, topicId, seen, compaction, ...read } = await this.#readPage(where);
    const { partition } = read;
    const all = await inOrder(batches.flatMap((batch) => this.#decode(batch, partition, read.nextOffset, markers)));
    const records = all.slice(0, maxRecords);
    const offset = records.at(-1)?.offset;
    const last = batches.find(({ nextOffset: end }) => offset !== undefined && offset < end);
    const token = tokenOf({ topicId, partition, offset, term: last?.term ?? 0 });
    const nextOffset = records.length < all.length ? records.at(-1)!.offset + 1 : read.nextOffset;
    const saved = cursorIn(where.from);
    let beganAtMs: number | undefined;
    if (compaction !== undefined && onMissedDeletions === 'error') {
      const page = { ...compaction, topic: this.name, topicId, partition, nextOffset, cursor: saved?.get(partition) };
      beganAtMs = this.#host.directory.pagedReads.check(page, this.#host.platform.clock.nowMs());
    }
    const parts = seen && new Map(saved).set(partition, { offset: nextOffset, seen, beganAtMs });
    return { ...read, records, nextOffset, token, ...(parts && { cursor: formatCursor(parts) }) };
  }

  async readBatches(
    options: Omit<ReadOptions, 'maxRecords' | 'markers' | 'onMissedDeletions'> = {},
  ): Promise<BatchReadResult> {
    checkOptions('readBatches()', options, BATCH_READ_OPTIONS);
    const { seen: _, compaction: __, ...page } = await this.#readPage(options);
    return page;
  }

  async #readPage(options: ReadOptions): Promise<Page> {
    this.#host.checkOpen();
    const cursor = cursorIn(options.from);
    const wanted = wantedLevel(options.level, options.token, READ_DEFAULTS.level);
    const where = whereOf(options.partition ?? impliedPartition(cursor, wanted.token));
    const { partition } = where;
    const { start, seen } = cursor
      ? startAtCursor(cursor, partition)
      : { start: wireStartAt((options.from ?? READ_DEFAULTS.from) as StartAt), seen: undefined };
    const bytesMax = integer('maxBytes', options.maxBytes ?? READ_DEFAULTS.maxBytes, 1, READ_BYTES_LIMIT);
    const end = options.to === undefined ? undefined : wireEndAt(options.to);
    const { clock, crc32c } = this.#host.platform;
    const leftMs = end?.kind === 'timestamp' ? Math.max(0, end.timestampMs - clock.nowMs()) : WAIT_MS_LIMIT;
    const waitMs = Math.min(leftMs, integer('waitMs', options.waitMs ?? READ_DEFAULTS.waitMs, 0, WAIT_MS_LIMIT));
    const { signal } = options;
    return await this.#withTopic(signal, async (info) => {
      if (where.isUnnamed) expectOnePartition(info, 'with read({ partition }), or read them all with subscribe()');
      const oneOf = info.partitions[partition]?.replicas;
      let avoid: string | undefined;
      for (let faults = 1; ; faults++) {
        const reading = this.#host.requests.read(
          { kind: 'read', topic: { id: info.id }, ...where, start, seen, bytesMax, waitMs, ...wanted },
          { prefer: { oneOf, avoid }, signal, isArchived: info.archive !== undefined },
        );
        const { body, payload } = await reading.catch((error) => {
          throw withResumeCursor(withHint(error, options, start), cursor);
        });
        const endsAtTime = end?.kind === 'timestamp' && body.appendTimes?.some((ms) => ms >= end.timestampMs) === true;
        // The node refuses a time whose records a restore or a mirror has copied without their append times.
        if (endsAtTime && (info.timelines ?? info.mirror) !== undefined)
          await this.#readPage({ partition, from: { timestamp: end.timestampMs }, maxBytes: 1, level: 'any', signal });
        try {
          const from = start.kind === 'offset' ? start.offset : body.fromOffset;
          const received = checkData(
            { ...body, compacted: body.compacted ?? false, filtered: false },
            payload,
            from,
            crc32c,
            undefined,
            info,
          );
          const { earliest, tail, level, node, appliedOffset, term } = body;
          const endOffset = (end && endOffsetIn(received, end)) ?? body.nextOffset;
          const nextOffset = Math.max(from, Math.min(body.nextOffset, endOffset));
          const batches = received.filter(({ fromOffset }) => fromOffset < nextOffset);
          const page = { topic: info.name, topicId: info.id, partition, batches, nextOffset, earliest, tail };
          const { removedBefore, removedAgoMs } = body;
          const isResumed = start.kind === 'offset' && start.offset > 0;
          const isCompacted = (info.compaction ?? removedBefore) !== undefined;
          const compaction = isCompacted ? { removedBefore, removedAgoMs, fromOffset: from, isResumed } : undefined;
          return { ...page, level, node, appliedOffset, term, seen: seenIn(body), compaction };
        } catch (error) {
          if (faults >= FAULTS_MAX) throw error;
          avoid = body.node;
        }
      }
    });
  }

  async batchAppender(partition: number, options: BatchAppenderOptions = {}): Promise<BatchAppender> {
    checkOptions('batchAppender()', options, { mirrorEpoch: true, producer: true, topicId: true });
    this.#host.checkOpen();
    const { producer = {}, mirrorEpoch, topicId } = options;
    checkOptions('producer', producer, { id: true, epoch: true });
    const { id: producerName, epoch } = producerSettings(producer);
    const producerId = await producerIdOf(producerName, this.#host.platform);
    const { id, name } = await this.#host.directory.refresh(this.name);
    return new BatchAppender(
      this.#host,
      { topic: name, topicId: topicId ?? id, partition },
      { producerId, epoch },
      mirrorEpoch,
    );
  }

  /** Retries once with new metadata if the cached topic was deleted and another one has its name now. */
  async #withTopic<T>(signal: AbortSignal | undefined, work: (topic: TopicInfo) => Promise<T>): Promise<T> {
    const { directory, pool } = this.#host;
    const topic = await pool.untilAborted(signal, directory.lookup(this.name));
    try {
      return await work(topic);
    } catch (error) {
      return await work(await this.#successorOf(topic, error, signal));
    }
  }

  /** Returns the topic after it was recreated or has got more partitions. @throws `error` if it has another cause. */
  async #successorOf(topic: TopicInfo, error: unknown, signal: AbortSignal | undefined): Promise<TopicInfo> {
    const { directory, pool } = this.#host;
    if (!LogError.is(error)) throw error;
    if (isOutdatedCount(error)) return await pool.untilAborted(signal, directory.refreshCount(topic, error));
    const { partition = 0 } = error.details;
    if (error.code === 'PARTITION_NOT_FOUND' && error.outcome === 'none' && partition >= topic.partitions.length) {
      const grown = await pool.untilAborted(signal, directory.refreshForMiss(this.name));
      if (grown.partitions.length <= partition) throw error;
      return grown;
    }
    if (error.code !== 'TOPIC_NOT_FOUND' || error.outcome !== 'none') throw error;
    const current = await pool.untilAborted(signal, directory.refresh(this.name));
    if (current.id === topic.id) throw error;
    return current;
  }

  #encode(record: NewRecord<In, K>): RecordScratch {
    const encoded = newScratch();
    encodeInto(encoded, record, this.#codec, this.#host);
    const limits = this.#host.pool.limits;
    if (limits !== undefined) checkRecordBytes(encoded, limits.recordBytesMax);
    return encoded;
  }

  #decode(
    batch: ReceivedBatch,
    partition: number,
    endOffset: number,
    markers: Markers,
  ): ReturnType<typeof decodeRecord<V, K>>[] {
    return decodeNew(batch, { endOffset, markers }).map((record) =>
      decodeRecord(record, batch, this.name, partition, this.#codec),
    );
  }

  /**
   * All records of a batch belong to one partition, so their partitions and keys must match. Without both they may go
   * to several, the best one first.
   * @param targets The explicit partition of each record, or its key.
   */
  #candidatesOf(topic: TopicInfo, targets: readonly (number | Uint8Array | undefined)[]): readonly number[] {
    const count = topic.partitions.length;
    let partition: number | undefined;
    for (const target of targets) {
      if (target === undefined) continue;
      const own = isBytes(target) ? partitionOfKey(target, count) : target;
      if (partition !== undefined && own !== partition) {
        throw new LogError('INVALID', 'The records of a batch must belong to the same partition.');
      }
      partition = own;
    }
    if (partition === undefined)
      return this.#host.leaderless.candidatesFrom(this.#keylessAppends++ % count, count, topic.id);
    if (Number.isInteger(partition) && partition >= 0 && partition < count) return [partition];
    throw new LogError('PARTITION_NOT_FOUND', `Topic "${topic.name}" has no partition ${partition}.`, {
      details: { topic: topic.name, partition },
    });
  }
}

interface Sealed {
  readonly batch: Uint8Array;
  readonly encoded: readonly CheckedRecord[];
  readonly targets: readonly (number | Uint8Array | undefined)[];
}

/**
 * The fields that select the partition of a read. If the caller names none, the node checks the partition count too,
 * because the cached count may be outdated.
 */
function whereOf(partition: number | undefined): { readonly partition: number; readonly isUnnamed?: true } {
  if (partition === undefined) return { partition: 0, isUnnamed: true };
  return { partition: integer('partition', partition, 0, Number.MAX_SAFE_INTEGER) };
}

/** Tells a caller who has not chosen the read level how to read without a leader. */
function withHint(error: unknown, { level, token }: TailOptions, start?: WireStartAt): unknown {
  return level === undefined && token === undefined ? withLevelHint(error, "{ level: 'any' }", start) : error;
}

function recordAckOf(info: TopicInfo, ack: AckMessage): Ack {
  const { topic, partition, offset, timestamp, term, duplicate, token } = batchAckOf(info, ack);
  return { topic, partition, offset, timestamp, term, duplicate, token };
}

function batchAckOf({ id: topicId, name: topic }: TopicInfo, ack: AckMessage, condition?: BatchCondition): BatchAck {
  const { partition, baseOffset: offset, recordCount: count, appendTimeMs: timestamp, term, duplicate } = ack;
  const lastOffset = offset === undefined ? undefined : offset + count - 1;
  const token = tokenOf({ topicId, partition, offset: lastOffset, term });
  const result = { topic, partition, offset, lastOffset, count, timestamp, term, duplicate, token };
  return condition === undefined ? result : { ...result, etags: etagsAfter(condition, ack) };
}

function isExplicit(target: Sealed['targets'][number]): boolean {
  return typeof target === 'number';
}

function isList<T>(value: T | readonly T[]): value is readonly T[] {
  return Array.isArray(value);
}

/** Also accepts values that are not options, which the subscription then refuses. */
function isInGroup(options: SubscribeOptions | GroupSubscribeOptions): options is GroupSubscribeOptions {
  return (options as Partial<GroupSubscribeOptions> | null)?.group !== undefined;
}

function ownKey({ key }: RecordScratch): Uint8Array | undefined {
  return key === undefined ? undefined : new Uint8Array(key);
}

function tokenOf({
  topicId,
  partition,
  offset,
  term,
}: Omit<ReadToken, 'offset'> & { readonly offset: number | undefined }): string | undefined {
  return offset === undefined ? undefined : formatReadToken({ topicId, partition, offset, term });
}
