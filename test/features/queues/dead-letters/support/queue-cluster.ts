/** A topic with a work queue on simulated nodes, whose records are rejected. */
import { crc32c } from '../../../../../src/partition/index.ts';
import {
  DEAD_LETTER_HEADER,
  type DecodedRecord,
  decodeRecords,
  encodeRecordBatch,
  type NewRecord,
  type QueueInfo,
} from '../../../../../src/protocol/index.ts';
import type { SimCluster } from '../../../../broker/support/sim-cluster.ts';

const WORKER = 'a'.repeat(32);
export const PLACE = { topic: 'mails', queue: 'send' } as const;

export async function createQueue(cluster: SimCluster, partitions = 1, settings = {}): Promise<void> {
  await cluster.createTopic('mails', { partitions });
  await cluster.wait(cluster.broker('n1').run('createQueue', { ...PLACE, ...settings }));
}

export async function appendTo(
  cluster: SimCluster,
  topic: string,
  records: readonly NewRecord[],
  partition = 0,
): Promise<void> {
  const batch = encodeRecordBatch(records, { nowMs: 1, crc32c });
  const request = { topic: { name: topic }, partition, batch, producer: undefined, redirect: false };
  await cluster.wait(cluster.broker(onlineIn(cluster)).append(request));
}

export function valuesFrom(first: number, count: number): NewRecord[] {
  return Array.from({ length: count }, (_, at) => ({ value: Buffer.from(`m${first + at}`) }));
}

/** Takes what there is, and rejects it. @returns the ids of the jobs. */
export async function rejectAll(cluster: SimCluster, reason = 'no', partition = 0): Promise<number> {
  const request = { topic: { name: 'mails' }, partition, queue: 'send', worker: WORKER, held: [], bytesMax: 1e6 };
  const options = { waitMs: 0, isLeaving: false, recordsMax: 1_000 };
  const broker = cluster.broker(onlineIn(cluster));
  const { taken } = await cluster.wait(broker.take({ ...request, ...options, settle: [] }));
  const settle = taken.map((range) => ({ ...range, how: 'reject', reason }) as const);
  await cluster.wait(broker.take({ ...request, ...options, recordsMax: 0, settle }));
  return taken.reduce((sum, { first, last }) => sum + last - first + 1, 0);
}

export async function recordsOf(cluster: SimCluster, topic: string, partition = 0): Promise<DecodedRecord[]> {
  const records: DecodedRecord[] = [];
  for (let offset: number | undefined; ;) {
    const { batches, nextOffset } = await cluster.wait(
      cluster.broker(onlineIn(cluster)).read({
        topic: { name: topic },
        partition,
        start: offset === undefined ? { kind: 'earliest' } : { kind: 'offset', offset },
        bytesMax: 1e6,
        waitMs: 0,
        level: 'linearizable',
      }),
    );
    if (batches.length === 0) return records;
    records.push(...batches.flatMap((batch) => decodeRecords(batch, offset)));
    offset = nextOffset;
  }
}

export const textOf = ({ value }: DecodedRecord): string => Buffer.from(value).toString();

export function headersOf({ headers }: DecodedRecord): [string, string][] {
  return headers.map(({ key, value }) => [key, Buffer.from(value).toString()]);
}

/** What the header of a dead letter says. */
export function aboutOf(record: DecodedRecord): Record<string, unknown> {
  return JSON.parse(headersOf(record).findLast(([key]) => key === DEAD_LETTER_HEADER)![1]);
}

export function describeQueue(cluster: SimCluster): Promise<QueueInfo> {
  return cluster.wait(cluster.broker(onlineIn(cluster)).run('describeQueue', { ...PLACE }));
}

/** Advances time until no rejected record is left in the queue. */
export async function allMoved(cluster: SimCluster, withinMs = 30_000): Promise<void> {
  for (let waited = 0; waited < withinMs; waited += 100) {
    if ((await describeQueue(cluster)).partitions.every(({ leaving }) => leaving === 0)) return;
    await cluster.time.advance(100);
  }
  throw new Error(`rejected records are left: ${JSON.stringify((await describeQueue(cluster)).partitions)}`);
}

export function onlineIn(cluster: SimCluster): string {
  return [...cluster.nodes.values()].find(({ broker }) => broker !== undefined)!.id;
}
