/** Batches as Kafka's clients write them, and the requests that many tests send. */
import { codecIn } from '../../../../src/protocol/batch-codec.ts';
import { arrivalOf } from '../../../../src/protocol/compressed-batch.ts';
import {
  BATCH_BYTES_MAX,
  BATCH_OVERHEAD_BYTES,
  crc32cPortable,
  decodeRecords,
  readBatchHeader,
  splitBatches,
} from '../../../../src/protocol/index.ts';
import { int, type Message, type Wire } from './wire.ts';

export interface SentRecord {
  readonly key?: string | undefined;
  readonly value: string | null;
  readonly timestampMs?: number;
  readonly header?: string;
}

export interface BatchOptions {
  readonly id?: number;
  readonly epoch?: number;
  readonly sequence?: number;
  readonly attributes?: number;
  /** Compresses or damages the records, before the checksum is computed. */
  readonly transform?: (records: Buffer) => Uint8Array;
}

const CONTROL = 0x20;

export function varint(value: number): Buffer {
  const bytes: number[] = [];
  let rest = value < 0 ? -2 * value - 1 : 2 * value;
  for (; rest > 127; rest = Math.floor(rest / 128)) bytes.push((rest % 128) + 128);
  return Buffer.from([...bytes, rest]);
}

const long = (value: number) => Buffer.concat([int(Math.floor(value / 2 ** 32)), int(value | 0)]);
const field = (text?: string | null) =>
  typeof text === 'string' ? [varint(text.length), Buffer.from(text)] : [varint(-1)];

export function batchOf(items: readonly (string | SentRecord)[], options: BatchOptions = {}): Buffer {
  const { id = -1, epoch = Math.min(id, 0), sequence = Math.min(id, 0), attributes = 0, transform } = options;
  const records = items.map((item): SentRecord => (typeof item === 'string' ? { value: item } : item));
  const times = records.map(({ timestampMs = 1_000 }) => timestampMs);
  const plain = Buffer.concat(
    records.flatMap(({ key, value, header }, at) => {
      const headers = header === undefined ? [varint(0)] : [varint(1), ...field('h'), ...field(header)];
      const head = [int(0, 1), varint(times[at]! - times[0]!), varint(at)];
      const body = Buffer.concat([...head, ...field(key), ...field(value), ...headers]);
      return [varint(body.length), body];
    }),
  );
  const checked = Buffer.concat([
    ...[int(attributes, 2), int(records.length - 1), long(times[0]!), long(times.reduce((a, b) => Math.max(a, b)))],
    ...[long(id), int(epoch, 2), int(sequence), int(records.length), transform?.(plain) ?? plain],
  ]);
  return Buffer.concat([
    long(0),
    int(checked.length + 9),
    int(-1),
    int(2, 1),
    int(crc32cPortable(checked) | 0),
    checked,
  ]);
}

/** What a consumer at `offset` gets from these bytes, and where it continues. */
export function consumed(bytes: Uint8Array, offset = 0): { offsets: number[]; values: string[]; next: number } {
  // A batch without records is always alone, and logdrive's own parser refuses it.
  if (bytes.length === BATCH_OVERHEAD_BYTES) {
    return { offsets: [], values: [], next: Number(Buffer.from(bytes).readBigInt64BE()) + 1 };
  }
  const batches = splitBatches(bytes).map((batch) =>
    codecIn(batch) === 0 ? batch : arrivalOf(batch, BATCH_BYTES_MAX, crc32cPortable).plain,
  );
  const records = batches.flatMap((batch) =>
    readBatchHeader(batch).attributes & CONTROL ? [] : decodeRecords(batch, offset),
  );
  const last = batches.at(-1) && readBatchHeader(batches.at(-1)!);
  return {
    offsets: records.map((record) => record.offset),
    values: records.map(({ value }) => Buffer.from(value).toString()),
    next: last === undefined ? offset : last.baseOffset + last.lastOffsetDelta + 1,
  };
}

export function subscriptionOf(topics: readonly string[], userData = ''): Buffer {
  const names = topics.flatMap((topic) => [int(topic.length, 2), Buffer.from(topic)]);
  return Buffer.concat([int(0, 2), int(topics.length), ...names, int(userData.length), Buffer.from(userData)]);
}

export function produceRequest(name: string, records: Uint8Array, index = 0): Message {
  return { acks: -1, timeoutMs: 600_000, topicData: [{ name, partitionData: [{ index, records }] }] };
}

export function fetchRequest(topic: string, fetchOffset: number, partition = 0): Message {
  return { minBytes: 1, topics: [{ topic, partitions: [{ partition, fetchOffset, partitionMaxBytes: 1 << 20 }] }] };
}

export function joinRequest(groupId: string, topics: readonly string[]): Message {
  const protocols = [{ name: 'range', metadata: subscriptionOf(topics) }];
  return { groupId, sessionTimeoutMs: 600_000, rebalanceTimeoutMs: 600_000, protocolType: 'consumer', protocols };
}

/** @param member The group's id, and the fields of a heartbeat unless the commit comes from outside. */
export function commitRequest(member: Message, name: string, committedOffset: number, partitionIndex = 0): Message {
  const topics = [{ name, partitions: [{ partitionIndex, committedOffset }] }];
  return { ...member, generationIdOrMemberEpoch: member.generationId, topics };
}

export async function produce(wire: Wire, topic: string, records: Uint8Array, partition = 0): Promise<Message> {
  return (await wire.ask('Produce', produceRequest(topic, records, partition))).responses[0].partitionResponses[0];
}

export async function fetchFrom(wire: Wire, topic: string, offset = 0, more: object = {}): Promise<Message> {
  const [partition] = (await wire.ask('Fetch', { ...fetchRequest(topic, offset), ...more })).responses[0].partitions;
  return { ...partition, ...consumed(partition.records, offset) };
}

export function searchRequest(name: string, timestamp: number): Message {
  return { replicaId: -1, topics: [{ name, partitions: [{ timestamp }] }] };
}

export async function commit(wire: Wire, member: Message, topic: string, offset: number): Promise<number> {
  return (await wire.ask('OffsetCommit', commitRequest(member, topic, offset))).topics[0].partitions[0].errorCode;
}

export async function committed(wire: Wire, groupId: string, name: string): Promise<Message> {
  const request = { groupId, topics: [{ name, partitionIndexes: [0] }] };
  return (await wire.ask('OffsetFetch', request, 1)).topics[0].partitions[0];
}
