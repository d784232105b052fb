/**
 * Appends the record of a run. Every process sends it to the stored partition, as the same producer and with the due
 * time as its epoch. The partition appends the first copy and acknowledges the others.
 */

import { expectEmptyIfNull, isUnmarked } from '../../protocol/empty-values.ts';
import { encodeRecordBatch, isBytes, LogError, routingKeyOf, type TopicInfo } from '../../protocol/index.ts';
import { epochOf, newTarget, type Target } from '../../protocol/schedule/index.ts';
import { PartitionSender, type SenderHost } from '../producer/partition-sender.ts';
import {
  encodeContent,
  encodeHeaders,
  lacksValue,
  type NewRecord,
  newScratch,
  type RecordScratch,
  typeNameOf,
} from '../records/record.ts';
import { jobOptionsOf, type NewJobOptions } from '../topic/enqueue.ts';
import { encodeJobList } from '../topic/job-list.ts';
import { type KeyOf, type TopicOrName, typedTopicOf, type ValueOf } from '../topic/topic-record.ts';

/**
 * What is appended to a topic at each run. The codec of a topic handle encodes and checks the key and the value. With
 * the options of a job, a run adds no job while its `name` is taken.
 */
export interface ScheduledRecord<T extends TopicOrName = string> extends NewJobOptions {
  readonly topic: T;
  readonly key?: KeyOf<T, string> | undefined;
  readonly value: ValueOf<T, string | Uint8Array>;
  readonly headers?: NewRecord<unknown>['headers'];
  /** As for append(). A stored schedule accepts only true, and only for a compacted topic. */
  readonly isNull?: boolean | undefined;
}

export interface AnyScheduledRecord extends NewRecord<unknown, unknown>, NewJobOptions {
  readonly topic: TopicOrName;
}

export interface EncodedRecord {
  readonly topic: string;
  readonly key: Uint8Array | undefined;
  /** The bytes that select the partition. */
  readonly routingKey: Uint8Array | undefined;
  readonly batch: Uint8Array;
  /** Whether the record has job options, which the batch then carries as a list of one job. */
  readonly isJobList: boolean;
  /** Whether the record has an empty value without `isNull`, which a compacted topic refuses. */
  readonly isUnmarked: boolean;
}

const TEXT = new TextEncoder();

/**
 * Returns the batch of a run. Only the size limit of a batch applies, and not that of a record.
 * @throws LogError INVALID, TOO_LARGE
 */
export async function encodeScheduled(host: SenderHost, given: AnyScheduledRecord): Promise<EncodedRecord> {
  const { platform, pool } = host;
  const { topic, record } = contentOf(given);
  record.ownHeaders = record.headers.length;
  record.timestampMs = platform.clock.nowMs();
  const options = jobOptionsOf(given, record.key, record.timestampMs);
  const isJobList = Object.keys(options).length > 0;
  const batch = isJobList
    ? encodeJobList(host, [{ record, options }])
    : encodeRecordBatch([record], { nowMs: record.timestampMs, crc32c: platform.crc32c });
  await record.checked;
  const limitBytes = pool.limits?.batchBytesMax ?? Number.POSITIVE_INFINITY;
  const routingKey = routingKeyOf({ ...options, key: record.key });
  const encoded = { topic, key: record.key, routingKey, batch, isJobList, isUnmarked: isUnmarked(record) };
  if (batch.length <= limitBytes) return encoded;
  throw new LogError('TOO_LARGE', `A scheduled record takes ${batch.length} bytes; the limit is ${limitBytes}.`, {
    details: { limitBytes, actualBytes: batch.length },
  });
}

/** @throws LogError INVALID */
export function contentOf(given: AnyScheduledRecord): { readonly topic: string; readonly record: RecordScratch } {
  const { key, headers } = given;
  const value = lacksValue(given) ? '' : given.value;
  const typed = typedTopicOf(given.topic);
  const record = newScratch();
  if (typed !== undefined) {
    encodeContent(record, given, typed.codec);
  } else if (typeof value === 'string' || isBytes(value)) {
    record.value = typeof value === 'string' ? TEXT.encode(value) : value;
    record.key = key === undefined || key === null ? undefined : TEXT.encode(key as string);
    record.isNull = given.isNull;
    expectEmptyIfNull(record.value, given.isNull);
  } else {
    const what = `The value of a scheduled record is a string or a Uint8Array, not ${typeNameOf(value)}.`;
    throw new LogError('INVALID', `${what} For JSON, pass client.topic(name, json()) as the topic.`);
  }
  record.headers = encodeHeaders(headers ?? []);
  return { topic: typed?.name ?? (given.topic as string), record };
}

/** The partition for a run: the stored one, unless that is of another run, another topic or a deleted topic. */
export function targetOf(
  stored: Target | undefined,
  { dueMs, clusterId }: Pick<Target, 'dueMs' | 'clusterId'>,
  topic: TopicInfo,
  key: string | Uint8Array,
): Target {
  const isSameRun = stored?.dueMs === dueMs && stored.clusterId === clusterId;
  // Topic ids grow, and the metadata of this process may be older than that of the process that chose.
  if (isSameRun && stored.topic === topic.name && stored.topicId >= topic.id) return stored;
  return newTarget({ dueMs, clusterId }, topic, key);
}

/**
 * Whether the partition refused the record because its stream or name is in another one. Duplicates are recognized
 * before that check, so the record is not in this partition and never will be: another one may be chosen.
 */
export function isMisplaced(error: LogError): boolean {
  return error.code === 'INVALID' && error.outcome === 'none' && error.details.records !== undefined;
}

export async function appendOnce(
  host: SenderHost,
  { batch: bytes, isJobList }: EncodedRecord,
  producerId: string,
  target: Target,
): Promise<void> {
  const { topic, topicId, partition } = target;
  const producer = { producerId, epoch: epochOf(target) };
  const sender = new PartitionSender(host, { topic, topicId, partition }, producer, 1, () => undefined);
  try {
    await new Promise<void>((resolve, reject) => {
      sender.submit({
        bytes,
        recordCount: 1,
        isJobList: isJobList || undefined,
        onAck: () => resolve(),
        onFailure: reject,
      });
    });
  } catch (error) {
    // Another process has gone on to a later run.
    if (!LogError.is(error) || error.code !== 'PRODUCER_FENCED') throw error;
  } finally {
    sender.close(new LogError('CLOSED'));
  }
}
