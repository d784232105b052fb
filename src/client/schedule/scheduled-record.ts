/**
 * Appends the record of a run. Every process sends it to the stored partition, as the same producer and with the due
 * time as its epoch. The partition appends the first copy and acknowledges the others.
 */
import { encodeRecordBatch, isBytes, LogError, partitionOfKey, type TopicInfo } from '../../protocol/index.ts';
import { PartitionSender, type SenderHost } from '../producer/partition-sender.ts';
import { encodeHeaders, type NewRecord, newScratch, typeNameOf } from '../records/record.ts';
import type { Target } from './state.ts';

/** What is appended to a topic at each run. */
export interface ScheduledRecord {
  readonly topic: string;
  readonly key?: string | undefined;
  readonly value: string | Uint8Array;
  readonly headers?: NewRecord<unknown>['headers'];
}

const TEXT = new TextEncoder();

/**
 * Returns the batch of a run. Only the limit of a batch applies, because version 0.3.0 appended all that fits one.
 * @throws LogError INVALID, TOO_LARGE
 */
export function encodeScheduled({ platform, pool }: SenderHost, given: ScheduledRecord): Uint8Array {
  const { key, value, headers } = given;
  if (typeof value !== 'string' && !isBytes(value)) {
    const what = `The value of a scheduled record is a string or a Uint8Array, not ${typeNameOf(value)}.`;
    throw new LogError('INVALID', `${what} For JSON, use JSON.stringify().`);
  }
  const record = newScratch();
  record.value = typeof value === 'string' ? TEXT.encode(value) : value;
  record.key = key === undefined || key === null ? undefined : TEXT.encode(key);
  record.headers = encodeHeaders(headers ?? []);
  record.timestampMs = platform.clock.nowMs();
  const batch = encodeRecordBatch([record], { nowMs: record.timestampMs, crc32c: platform.crc32c });
  const limitBytes = pool.limits?.batchBytesMax ?? Number.POSITIVE_INFINITY;
  if (batch.length <= limitBytes) return batch;
  throw new LogError('TOO_LARGE', `A scheduled record takes ${batch.length} bytes; the limit is ${limitBytes}.`, {
    details: { limitBytes, actualBytes: batch.length },
  });
}

/** The partition for a run: the stored one, unless that is of another run, another topic or a deleted topic. */
export function targetOf(
  stored: Target | undefined,
  { dueMs, clusterId }: Pick<Target, 'dueMs' | 'clusterId'>,
  topic: TopicInfo,
  key: string,
): Target {
  const isSameRun = stored?.dueMs === dueMs && stored.clusterId === clusterId;
  // Topic ids grow, and the metadata of this process may be older than that of the process that chose.
  if (isSameRun && stored.topic === topic.name && stored.topicId >= topic.id) return stored;
  const partition = partitionOfKey(TEXT.encode(key), topic.partitions.length);
  return { dueMs, clusterId, topic: topic.name, topicId: topic.id, partition };
}

/**
 * Whether the partition refused the record because its stream is in another one. Duplicates are recognized before that
 * check, so the record is not in this partition and never will be: another one may be chosen.
 */
export function isMisplaced(error: LogError): boolean {
  return error.code === 'INVALID' && error.outcome === 'none' && error.details.records !== undefined;
}

/** Two runs are never due in the same second, so each has an epoch of its own. */
export async function appendOnce(
  host: SenderHost,
  bytes: Uint8Array,
  producerId: string,
  { dueMs, topic, topicId, partition }: Target,
): Promise<void> {
  const producer = { producerId, epoch: Math.floor(dueMs / 1_000) };
  const sender = new PartitionSender(host, { topic, topicId, partition }, producer, 1, () => undefined);
  try {
    await new Promise<void>((resolve, reject) => {
      sender.submit({ bytes, recordCount: 1, onAck: () => resolve(), onFailure: reject });
    });
  } catch (error) {
    // Another process has gone on to a later run.
    if (!LogError.is(error) || error.code !== 'PRODUCER_FENCED') throw error;
  } finally {
    sender.close(new LogError('CLOSED'));
  }
}
