/**
 * Which partition gets a delayed record. A record whose partition came from its key is routed again when it is due,
 * since partitions may have been added. A record without a key stays, and so does a batch with an explicit partition.
 * The name of a job counts as the key of a record that has none.
 */
import { mayHaveOptions } from '../../broker/appends/job-appends.ts';
import type { CatalogTopic } from '../../machines/index.ts';
import { crc32c } from '../../partition/index.ts';
import {
  type DecodedRecord,
  decodeRecords,
  encodeRecordBatch,
  LogError,
  optionsIn,
  partitionOfKey,
  routingKeyOf,
  visitKeys,
} from '../../protocol/index.ts';
import type { DelayedBatch, TargetBatch } from './records.ts';

type Routed = TargetBatch & Pick<DelayedBatch, 'isCommitted' | 'isByKey'>;

/**
 * Whether the keys of a new batch chose its partition. Undefined: it has no keys.
 * @param routing What the client says. Without it, the keys count as having chosen if they all hash to the partition.
 * @throws LogError INVALID
 */
export function isChosenByKey(
  topic: CatalogTopic,
  part: TargetBatch,
  routing: string | undefined,
): boolean | undefined {
  if (routing !== undefined && routing !== 'key' && routing !== 'explicit') {
    throw new LogError('INVALID', 'routing is "key" or "explicit".');
  }
  let hasKeys = false;
  visitKeys(part.batch, ({ key }) => {
    hasKeys ||= key !== undefined;
  });
  if (!hasKeys) return undefined;
  return routing === undefined ? !hasStrayKeys(topic, part) : routing === 'key';
}

/** Whether a key of the batch hashes to another partition than its target, among `count` partitions. */
export function hasStrayKeys(
  topic: CatalogTopic,
  { target, batch }: TargetBatch,
  count: number = topic.partitions.length,
): boolean {
  const { partitions } = topic;
  if (partitions.length === 1) return false;
  let isStray = false;
  const visit = (key: Uint8Array | undefined): void => {
    isStray ||= key !== undefined && partitions[partitionOfKey(key, count)]!.groupId !== target;
  };
  if (mayHaveOptions(batch)) for (const record of decodeRecords(batch)) visit(keyOrNameOf(topic, record));
  else visitKeys(batch, ({ key }) => visit(key));
  return isStray;
}

function keyOrNameOf(topic: CatalogTopic, record: DecodedRecord): Uint8Array | undefined {
  return record.key ?? routingKeyOf({ name: optionsIn(record, topic.name, crc32c)?.name });
}

/** Only one partition accepts a named job, even one whose header an application has copied. */
function hasNames({ name }: CatalogTopic, { batch }: TargetBatch): boolean {
  if (!mayHaveOptions(batch)) return false;
  return decodeRecords(batch).some((record) => optionsIn(record, name, crc32c)?.name !== undefined);
}

/** Whether a batch is routed by its keys, and so follows them when partitions are added. */
export function followsKeys(topic: CatalogTopic, delayed: Routed): boolean {
  if (delayed.isCommitted || hasNames(topic, delayed)) return true;
  return delayed.isByKey ?? earlierCounts(topic).some((count) => !hasStrayKeys(topic, delayed, count));
}

/**
 * The partition counts that a topic may have had, for batches of 0.3.0, which do not say how they were routed.
 * Partitions that were created together have consecutive group ids. In a topic with streams every count is assumed,
 * because a record that stayed would be in no stream.
 */
function earlierCounts({ partitions, wasSwitched }: CatalogTopic): readonly number[] {
  return partitions.flatMap(({ groupId }, at) =>
    at > 0 && (wasSwitched === true || groupId !== partitions[at - 1]!.groupId + 1) ? [at] : [],
  );
}

/** One batch for each partition that gets some of the records. Records with one key keep their order. */
export function splitByKey(topic: CatalogTopic, part: TargetBatch): readonly TargetBatch[] {
  if (!hasStrayKeys(topic, part)) return [part];
  const { partitions } = topic;
  const groups = new Map<number, DecodedRecord[]>();
  for (const record of decodeRecords(part.batch)) {
    const key = keyOrNameOf(topic, record);
    const target = key === undefined ? part.target : partitions[partitionOfKey(key, partitions.length)]!.groupId;
    const group = groups.get(target);
    if (group === undefined) groups.set(target, [record]);
    else group.push(record);
  }
  return [...groups].map(([target, records]) => ({ target, batch: batchOf(records) }));
}

/** The partitions that would get the records of a batch now. Undefined: all go to its target. */
export function destinationsOf(topic: CatalogTopic, delayed: Routed): readonly number[] | undefined {
  if (!hasStrayKeys(topic, delayed) || !followsKeys(topic, delayed)) return undefined;
  const targets = new Set(splitByKey(topic, delayed).map(({ target }) => target));
  return topic.partitions.filter(({ groupId }) => targets.has(groupId)).map(({ partition }) => partition);
}

/** Encodes records that were already admitted as one batch. */
export function batchOf(records: readonly DecodedRecord[]): Uint8Array {
  return encodeRecordBatch(records, { nowMs: 0, crc32c, isStored: true });
}
