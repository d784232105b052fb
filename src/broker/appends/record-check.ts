/**
 * The admission check for records, whichever way they come in: appended, delayed, prepared or scheduled. Records that
 * are stored now and appended later get every check now, while their sender can still be told.
 *
 * What depends on the state of a partition, such as a closed stream or a producer's sequence, is checked by its leader.
 */
import type { CatalogTopic } from '../../machines/index.ts';
import type { Route } from '../../node/index.ts';
import { crc32c, misplacedIn } from '../../partition/index.ts';
import { checkCopiedBatch } from '../../protocol/copied-batch.ts';
import { unmarkedError, withNullTombstones } from '../../protocol/empty-values.ts';
import { type AnyBatch, HollowBatch } from '../../protocol/hollow-batch.ts';
import {
  type BatchHeader,
  checkProducedBatch,
  decodeRecords,
  type KeyedRecord,
  LogError,
  type NewRecord,
  visitKeys,
} from '../../protocol/index.ts';
import type { AppendRequest, Caller } from '../api.ts';
import { expectWriter } from '../copies/mirrored-topic.ts';

export interface BatchLimits {
  readonly batchBytesMax: number;
}

/**
 * Checks a record that the node itself encodes into a batch. Clients that send batches check their own records.
 * @throws LogError TOO_LARGE
 */
export function checkRecordSize({ key, value, headers = [] }: NewRecord, recordBytesMax: number): void {
  let actualBytes = value.byteLength + (key?.byteLength ?? 0);
  for (const header of headers) actualBytes += Buffer.byteLength(header.key) + header.value.byteLength;
  if (actualBytes <= recordBytesMax) return;
  throw new LogError('TOO_LARGE', `a record of ${actualBytes} bytes is over the limit of ${recordBytesMax}`, {
    details: { limitBytes: recordBytesMax, actualBytes },
  });
}

/** Whether the topic stores a batch in the compressed form in which it has arrived. */
export function keepsCompressed({ compaction, queues, name }: CatalogTopic): boolean {
  // Compaction would expand the batch again, and the node itself reads the records of queues and internal topics.
  return compaction === undefined && !queues?.length && !name.startsWith('.');
}

/** Whether an append to the topic needs no records, so that its batch may be hollow. */
export function takesHollow(topic: CatalogTopic): boolean {
  return keepsCompressed(topic) && topic.streams !== true && topic.wasSwitched !== true;
}

interface BatchOrigin {
  /** The epoch of the mirror that writes. Undefined: the writer is not a mirror. */
  readonly mirrorEpoch?: number | undefined;
  /** A cluster has accepted the batch earlier, perhaps before compaction was turned on. */
  readonly wasAdmitted?: boolean;
}

/**
 * Checks a batch that is appended now. The caller has checked that the topic accepts its writer.
 * @throws LogError TOO_LARGE, CRC, INVALID
 */
export function checkBatch(
  route: Route,
  batch: Uint8Array,
  limits: BatchLimits,
  origin: BatchOrigin = {},
): BatchHeader {
  if (origin.mirrorEpoch !== undefined) return checkCopiedBatch(batch, limits, crc32c);
  const header = checkProducedBatch(batch, limits, crc32c);
  const { compaction } = route.topic;
  if (compaction === undefined) return header;
  // Only a topic with `keepsEmpty` can have been without compaction.
  if (compaction.keepsEmpty !== true || origin.wasAdmitted !== true) expectKeys(route, batch);
  if (compaction.keepsEmpty !== true) expectNoKeptValue(route, batch);
  return header;
}

/** Returns the form in which a checked batch is stored. Copies and the batches of Kafka's clients stay unchanged. */
export function storedBatchOf(
  { topic }: Route,
  { batch, mirrorEpoch }: AppendRequest<AnyBatch>,
  caller: Caller,
): AnyBatch {
  const isNative = mirrorEpoch === undefined && caller.protocol !== 'kafka' && !(batch instanceof HollowBatch);
  return isNative && topic.compaction?.keepsEmpty === true ? withNullTombstones(batch, crc32c) : batch;
}

/**
 * Refuses a native client's empty value that does not say whether it deletes its key. Records that a cluster has
 * accepted earlier must not get this check.
 */
export function expectMarkedValues({ name, compaction }: CatalogTopic, batch: Uint8Array): void {
  if (compaction === undefined) return;
  const { count, details } = refusedKeysIn(
    batch,
    (_key, { isTombstone, isNull }) => isTombstone && isNull === undefined,
  );
  if (count > 0) throw unmarkedError(name, details);
}

/** Refuses an empty value that must not delete its key, for a topic in which it would. */
function expectNoKeptValue({ topic: { name } }: Route, batch: Uint8Array): void {
  const { count, details } = refusedKeysIn(batch, (_key, { isNull }) => isNull === false);
  if (count === 0) return;
  const what = `In topic "${name}", an empty value deletes its key, so isNull cannot be false.`;
  const remedy = 'Use a topic with compaction.keepsEmpty.';
  throw new LogError('INVALID', `${what} ${remedy}`, { details: { topic: name, ...details } });
}

/**
 * Checks a batch that is appended later: as checkBatch(), and for what the partition's leader would refuse by then.
 * @throws LogError FORBIDDEN, TOO_LARGE, CRC, INVALID
 */
export function checkDeferredBatch(route: Route, batch: Uint8Array, limits: BatchLimits): BatchHeader {
  expectWriter(route.topic);
  const header = checkBatch(route, batch, limits);
  // Delivery decodes the records, so a batch that cannot be decoded would never be delivered.
  decodeRecords(batch);
  if (route.topic.streams === true) expectPartitionedByKey(route, batch);
  return header;
}

/** Refuses records without a key. Compaction keeps the latest record of each key, so they would be kept forever. */
function expectKeys(route: Route, batch: Uint8Array): void {
  const { count, details } = refusedKeysIn(batch, (key) => key === undefined);
  if (count === 0) return;
  const what = `Topic "${route.topic.name}" is compacted: every record needs a key, and ${count} of these have none.`;
  throw new LogError('INVALID', what, { details: { topic: route.topic.name, ...details } });
}

/**
 * Counts the refused records. If the batch has others, `details` names the refused ones, so that a producer
 * can send the others again. The detail is not `records`, which is only reported after the check for duplicates.
 */
export function refusedKeysIn(
  batch: Uint8Array,
  isRefused: (key: Uint8Array | undefined, record: KeyedRecord) => boolean,
): { readonly count: number; readonly details: { readonly refusedRecords?: string } } {
  const refused: number[] = [];
  let index = 0;
  visitKeys(batch, (record) => {
    if (isRefused(record.key, record)) refused.push(index);
    index += 1;
  });
  const count = refused.length;
  return { count, details: count === 0 || count === index ? {} : { refusedRecords: refused.join() } };
}

/** Refuses records whose key hashes to another partition, because they would belong to no stream. */
function expectPartitionedByKey({ topic, partition: { partition } }: Route, batch: Uint8Array): void {
  const misplaced = misplacedIn(batch, { partition, partitions: topic.partitions.length });
  if (misplaced === undefined) return;
  const details = { topic: topic.name, partition: misplaced.partition };
  const what = `A record belongs to partition ${details.partition} of topic "${topic.name}", where its stream is.`;
  throw new LogError('INVALID', `${what} Let the key choose the partition.`, { details });
}
