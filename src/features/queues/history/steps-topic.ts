/** The steps topic as the store of a queue's history. */
import type { Caller } from '../../../broker/api.ts';
import { expectLeading } from '../../../broker/leader-requests.ts';
import { notIndexed, withoutStreams } from '../../../broker/produce.ts';
import type { CatalogTopic } from '../../../machines/index.ts';
import type { TopicLog } from '../../../node/index.ts';
import { crc32c } from '../../../partition/index.ts';
import { HISTORY_LEVEL } from '../../../protocol/feature-level.ts';
import {
  BATCH_OVERHEAD_BYTES,
  encodeRecordBatch,
  LogError,
  type NewRecord,
  partitionOfKey,
  recordBytes,
  stepsTopicOf,
} from '../../../protocol/index.ts';
import type { QueueContext } from '../context.ts';
import { deleteMarkerOf } from '../delete-marker.ts';

export type StreamRecord = NewRecord & { readonly key: Uint8Array };

const HISTORY_MS_DEFAULT = 7 * 24 * 3_600_000;
const CALLER: Omit<Caller, 'inflightBytes'> = { name: 'history', address: '', protocol: 'in-process' };

/** @throws LogError UNSUPPORTED while a node is too old. */
export async function raiseHistoryLevel({ host, topics }: QueueContext): Promise<void> {
  if (host.catalog.level < HISTORY_LEVEL) await topics.change({ kind: 'raise-level', level: HISTORY_LEVEL });
}

/** Creates the steps topic unless it exists. @throws LogError INVALID if it has no streams. */
export async function ensureStepsTopic(context: QueueContext, topic: CatalogTopic): Promise<void> {
  const { host, routes, topics } = context;
  const name = stepsTopicOf(topic.name);
  await raiseHistoryLevel(context);
  try {
    const spec = {
      name,
      partitions: topic.partitions.length,
      streams: true,
      retention: { streamIdleMs: HISTORY_MS_DEFAULT },
    };
    if (host.catalog.topic(name) === undefined) await topics.createTopic(spec);
  } catch (error) {
    // A concurrent call has created it.
    if (!LogError.is(error) || error.code !== 'TOPIC_EXISTS') throw error;
  }
  if (routes.topic({ name }).streams !== true) throw withoutStreams(name);
}

/**
 * Appends records to their streams, in as few batches as possible.
 * @param onAppended Called for each batch that needs no retry, even if the call fails.
 */
export async function appendToStreams(
  context: QueueContext,
  name: string,
  records: Iterable<StreamRecord>,
  onAppended: (records: readonly StreamRecord[]) => void,
): Promise<void> {
  const topic = context.routes.topic({ name });
  if (topic.streams !== true) throw withoutStreams(name);
  const batches: { readonly partition: number; readonly records: StreamRecord[]; bytes: number }[] = [];
  const open = new Map<number, (typeof batches)[number]>();
  for (const record of records) {
    const [partition, bytes] = [partitionOfKey(record.key, topic.partitions.length), recordBytes(record)];
    let batch = open.get(partition);
    if (batch === undefined || batch.bytes + bytes > context.options.batchBytesMax) {
      batch = { partition, records: [], bytes: BATCH_OVERHEAD_BYTES };
      open.set(partition, batch);
      batches.push(batch);
    }
    batch.records.push(record);
    batch.bytes += bytes;
  }
  const appends = batches.map(async (batch) => {
    await appendBatch(context, topic, batch.partition, batch.records);
    onAppended(batch.records);
  });
  for (const append of await Promise.allSettled(appends)) if (append.status === 'rejected') throw append.reason;
}

/** @param onDeleted See appendToStreams(). */
export function deleteStreams(
  context: QueueContext,
  name: string,
  streams: readonly string[],
  onDeleted: (markers: readonly StreamRecord[]) => void,
): Promise<void> {
  return appendToStreams(context, name, streams.map(deleteMarkerOf), onDeleted);
}

/** Selects the streams that exist in a partition that this node leads. An uncommitted deletion does not count. */
export async function liveStreamsAmong(
  { host }: Pick<QueueContext, 'host'>,
  { groupId, log }: { readonly groupId: number; readonly log: TopicLog },
  streams: readonly string[],
): Promise<readonly string[]> {
  await expectLeading(log);
  const reads = host.get(groupId)?.reads;
  if (reads?.hasStreams !== true) throw notIndexed();
  return streams.filter((stream) => {
    const row = reads.streamRow(Buffer.from(stream));
    return row !== undefined && (!row.isDeleted || row.last >= reads.tail);
  });
}

/** Leaves out the streams that an operator has closed, which would otherwise stop the queue. */
async function appendBatch(
  context: QueueContext,
  topic: CatalogTopic,
  partition: number,
  records: readonly StreamRecord[],
): Promise<void> {
  const batch = encodeRecordBatch(records, { nowMs: context.env.clock.nowMs(), crc32c });
  const request = { topic: { id: topic.id }, partition, batch, producer: undefined, redirect: false };
  try {
    await context.produce.append(request, { ...CALLER, inflightBytes: 0 });
  } catch (error) {
    if (!LogError.is(error) || error.code !== 'CLOSED_STREAM') throw error;
    const closed = new Set(error.details.records?.split(',').map(Number));
    const others = records.filter((_, at) => !closed.has(at));
    if (others.length === records.length) throw error;
    if (others.length > 0) await appendBatch(context, topic, partition, others);
  }
}
