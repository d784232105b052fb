/** `logdrive archive cat`: prints the archived records of a topic as `consume` does, one partition after another. */

import type { Store } from '../../../src/base/store.ts';
import { UsageError } from '../../../src/base/usage-error.ts';
import { decodeRecords, LogError } from '../../../src/protocol/index.ts';
import type { FoundPartition } from '../../../src/tools/archive/contents.ts';
import { batchesOf, offsetNear, titleOf } from '../../../src/tools/archive/reader.ts';
import { lookUpTopic } from '../../../src/tools/archive/topic-lookup.ts';
import type { Command, Invocation } from '../../cli/command.ts';
import { parseStartPosition, type StartPosition } from '../../cli/times.ts';
import { parseCount } from '../../cli/values.ts';
import { type ConsumedRecord, FORMAT_FLAGS, formatOf, jsonFormat, jsonFormatOf } from '../consume/record-format.ts';
import { STORE_FLAGS } from '../snapshot/open-store.ts';
import { listingOf, type OpenStore, TOPIC_ID_FLAG, withStore } from './location.ts';

type Start = Exclude<StartPosition, 'latest'>;

export const archiveCat: Command = {
  flags: {
    ...STORE_FLAGS,
    offset: {
      kind: 'text',
      short: 'o',
      description: 'Where to start in each partition: earliest, N, -N (the last N), @time.',
      placeholder: 'START',
      defaultText: 'earliest',
    },
    count: { kind: 'text', short: 'n', description: 'Stop after N records.', placeholder: 'N' },
    ...FORMAT_FLAGS,
    partition: { kind: 'text', short: 'p', description: 'Read only this partition. Default: all.', placeholder: 'N' },
    'topic-id': TOPIC_ID_FLAG,
  },
  examples: [['$0 archive cat s3://acme/logdrive/CLUSTER_ID/ orders -p 0 --json', 'one partition, as JSON lines']],
  run: async (invocation) => {
    const { terminal } = invocation;
    const { out } = terminal;
    const [partition, topicId, countMax] = ['partition', 'topic-id', 'count'].map((flag) => {
      const text = invocation.text(flag);
      return text === undefined ? undefined : parseCount(`--${flag}`, text);
    });
    const start = parseStartPosition('--offset', invocation.text('offset')!, terminal);
    if (start === 'latest') throw new UsageError('--offset latest prints nothing, because this command does not wait');
    const given = formatOf(invocation);
    // An archived topic is never compacted.
    const format = given === jsonFormat ? jsonFormatOf({}, invocation.isOn('nulls')) : given;
    if (invocation.isOn('raw')) out.escapesControls = false;
    const write = (bytes: Uint8Array): void => out.write(bytes);
    await withStore(invocation, async (store) => {
      let left = countMax ?? Number.POSITIVE_INFINITY;
      try {
        for (const found of await select(invocation, store, topicId, partition)) {
          if (left === 0) return;
          for await (const records of recordsOf(store, found, start)) {
            for (const record of records.slice(0, left)) format(record, write);
            left = Math.max(0, left - records.length);
            if (out.isFull) await out.flushed();
            if (left === 0 || out.isClosed) return;
          }
        }
      } finally {
        // The records before a gap are printed before its error.
        await out.flushed();
      }
    });
  },
};

/** @throws LogError NOT_FOUND; UsageError if several topics have the name. */
async function select(
  invocation: Invocation,
  store: OpenStore,
  topicId: number | undefined,
  partition: number | undefined,
): Promise<readonly FoundPartition[]> {
  const topic = invocation.argument('topic');
  const { partitions, nameless } = await lookUpTopic(store, await listingOf(store), { topic, topicId });
  const named = partitions.filter(({ head }) => head !== undefined);
  const selected = named.filter(({ head }) => (partition ?? head!.partition) === head!.partition);
  const unreadable = partitions.length === 0 ? nameless[0] : partitions.find(({ head }) => head === undefined);
  if (unreadable !== undefined && (partition === undefined || selected.length === 0)) {
    const remedy = 'Run "logdrive archive verify", and read the other partitions with --partition';
    throw new Error(`All objects of ${titleOf(unreadable)} are damaged, and may belong to ${topic}. ${remedy}.`);
  }
  if (selected.length > 0) return selected;
  const title = `topic ${topic}${topicId === undefined ? '' : ` with id ${topicId}`}`;
  const what = named.length > 0 ? `partition ${partition} of ${title}` : title;
  throw new LogError('NOT_FOUND', `${store.location} has no records of ${what}.`);
}

/** Yields the records of each batch. @throws LogError OUT_OF_RANGE, and as batchesOf(). */
async function* recordsOf(
  store: Store,
  found: FoundPartition,
  start: Start,
): AsyncGenerator<readonly ConsumedRecord[]> {
  const { topic, partition } = found.head!;
  const sinceMs = typeof start === 'object' && 'timestamp' in start ? start.timestamp : 0;
  for await (const { batch, firstOffset, appendTimeMs } of batchesOf(
    store,
    found,
    await offsetOf(store, found, start),
  )) {
    if (batch.length === 0 || appendTimeMs < sinceMs) continue;
    yield decodeRecords(batch, firstOffset).map(({ timestampMs, isNull, ...content }) => {
      const place = { topic, partition, timestamp: timestampMs, appendTime: appendTimeMs };
      return { ...content, ...place, ...(isNull !== undefined && { isNull }) };
    });
  }
}

async function offsetOf(store: Store, found: FoundPartition, start: Start): Promise<number> {
  if (start === 'earliest') return found.firstOffset;
  if ('timestamp' in start) return await offsetNear(store, found, start.timestamp);
  if ('last' in start) return Math.max(found.firstOffset, found.nextOffset - start.last);
  if (start.offset <= found.nextOffset) return start.offset;
  const what = `The archived records of ${titleOf(found)} end at offset ${found.nextOffset}, before ${start.offset}.`;
  throw new LogError('OUT_OF_RANGE', what);
}
