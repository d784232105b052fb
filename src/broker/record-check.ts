/**
 * The admission check for records, whichever way they come in: appended, delayed, prepared or scheduled. Records that
 * are stored now and appended later get every check now, while their sender can still be told.
 *
 * What depends on the state of a partition, such as a closed stream or a producer's sequence, is checked by its leader.
 */
import type { Route } from '../node/index.ts';
import { crc32c, misplacedIn } from '../partition/index.ts';
import { checkCopiedBatch } from '../protocol/copied-batch.ts';
import {
  type BatchHeader,
  checkProducedBatch,
  decodeRecords,
  LogError,
  type NewRecord,
  visitKeys,
} from '../protocol/index.ts';
import { expectWriter } from './mirrored-topic.ts';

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

/**
 * Checks a batch that is appended now. The caller has checked that the topic accepts its writer.
 * @param mirrorEpoch The epoch of the mirror that writes. Undefined: the writer is not a mirror.
 * @throws LogError TOO_LARGE, CRC, INVALID
 */
export function checkBatch(route: Route, batch: Uint8Array, limits: BatchLimits, mirrorEpoch?: number): BatchHeader {
  if (mirrorEpoch !== undefined) return checkCopiedBatch(batch, limits, crc32c);
  const header = checkProducedBatch(batch, limits, crc32c);
  if (route.topic.compaction !== undefined) expectKeys(route, batch);
  return header;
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
 * Counts the records with a refused key. If the batch has others, `details` names the refused ones, so that a producer
 * can send the others again. The detail is not `records`: producers up to 0.6.0 answer that in a next epoch, which is
 * safe only after the check for duplicates.
 */
export function refusedKeysIn(
  batch: Uint8Array,
  isRefused: (key: Uint8Array | undefined) => boolean,
): { readonly count: number; readonly details: { readonly refusedRecords?: string } } {
  const refused: number[] = [];
  let index = 0;
  visitKeys(batch, ({ key }) => {
    if (isRefused(key)) refused.push(index);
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
