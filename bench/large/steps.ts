/** The steps of the scenario `large`. Each has a node of its own, whose files are removed afterward. */
import { readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { type Client, utf8 } from '../../src/client/index.ts';
import { BenchCluster } from '../bench-cluster.ts';
import type { BenchNode } from '../bench-node.ts';
import { connectTo, produceAll, VALUES } from '../load.ts';
import { makeValues } from '../payload.ts';
import { bytesReadBy } from '../process-use.ts';
import type { BenchContext } from '../scenario.ts';
import { appendDuring, until } from './steady-appends.ts';

const TOPIC = 'large';
const UNTOUCHED = 'untouched';
/** One such record fills a small segment. */
export const RECORD_BYTES = 60_000;
export const SMALL_SEGMENTS: readonly string[] = [
  '--wal-segment-bytes=64KiB',
  '--limits-batch-bytes-max=64KiB',
  '--limits-record-bytes-max=62KiB',
];
/** The catalog and the two topics keep an active segment each, and perhaps a sealed one. */
const SEGMENTS_LEFT_MAX = 6;
const CHANGE_EVERY_MS = 200;

export interface StepResult {
  readonly value: number;
  /** The longest append to the topic that was cleaned up. */
  readonly longestMs: number;
}

/** Retention removes all of `records`. The value is the longest append to an untouched topic meanwhile, in ms. */
export function trim(context: BenchContext, records: number, flags: readonly string[]): Promise<StepResult> {
  return withNode(context, flags, async (client) => {
    for (const name of [TOPIC, UNTOUCHED]) await client.admin.createTopic({ name });
    await produceAll(client.topic(TOPIC).producer(), makeValues(VALUES, RECORD_BYTES), records);
    const [longestMs, value] = await appendDuring(client, [TOPIC, UNTOUCHED], async () => {
      await client.admin.setRetention(TOPIC, { maxRecords: 1 });
      await until('the deletion of the segments', async () => {
        const files = await readdir(join(context.dir, TOPIC), { recursive: true });
        return files.filter((file) => file.endsWith('.segment')).length <= SEGMENTS_LEFT_MAX;
      });
    });
    return { value: value!, longestMs: longestMs! };
  });
}

/**
 * Compacts two records of each key. The value is the node's CPU time in seconds. All records are in one segment, so
 * that no pass begins during the load.
 */
export function compact(context: BenchContext, keys: number): Promise<StepResult> {
  return withNode(context, ['--wal-segment-bytes=1GiB'], async (client, node) => {
    await client.admin.createTopic({ name: TOPIC, compaction: {} });
    for (const value of ['old', 'new']) await fillTable(client, keys, value);
    const before = await node.sample();
    const [longestMs] = await appendDuring(client, [TOPIC], async () => {
      await client.admin.snapshot(TOPIC, 0);
      await until('the removal of the old records', async () => {
        const page = await node.get(`/v1/topics/${TOPIC}/records?offset=${keys - 1}&limit=1&level=any`);
        return (page as { records: { offset: number }[] }).records[0]?.offset === keys;
      });
    });
    return { value: (await node.sample()).cpuSeconds - before.cpuSeconds, longestMs: longestMs! };
  });
}

/**
 * Gives five keys a second this value, in a table of 4 MB. The result is the bytes that the node reads in three periods
 * of `lagMs`, once tombstones expire. As by default, their retention is twice that lag.
 */
export function change(context: BenchContext, value: string, lagMs: number): Promise<StepResult> {
  return withNode(context, [`--compaction-lag-ms-max=${lagMs}`], async (client, node) => {
    await client.admin.createTopic({ name: TOPIC, compaction: { tombstoneRetentionMs: 2 * lagMs } });
    await fillTable(client, 2_000, 'x'.repeat(2_000));
    let next = 0;
    const changeFor = async (ms: number): Promise<void> => {
      for (let left = ms; left > 0; left -= CHANGE_EVERY_MS) {
        const record = { key: keyOf(next++), value, isNull: value === '' };
        await Promise.all([client.topic(TOPIC, utf8).append(record), delay(CHANGE_EVERY_MS)]);
      }
    };
    await changeFor(4.5 * lagMs);
    const before = await bytesReadBy(node.pid);
    const [longestMs] = await appendDuring(client, [TOPIC], () => changeFor(3 * lagMs));
    return { value: (await bytesReadBy(node.pid)) - before, longestMs: longestMs! };
  });
}

function keyOf(number: number): string {
  return `user-${String(number).padStart(8, '0')}`;
}

async function fillTable(client: Client, keys: number, value: string): Promise<void> {
  const producer = client.topic(TOPIC, utf8).producer();
  for (let at = 0; at < keys; at++) if (!producer.enqueue({ key: keyOf(at), value })) await producer.drained();
  await producer.close();
}

async function withNode(
  context: BenchContext,
  flags: readonly string[],
  step: (client: Client, node: BenchNode) => Promise<StepResult>,
): Promise<StepResult> {
  const cluster = await BenchCluster.start(context, { nodes: 1, flags, name: TOPIC });
  const client = await connectTo(context, cluster);
  const result = await step(client, cluster.nodes[0]!);
  await client.close();
  await cluster.nodes[0]!.end();
  await rm(join(context.dir, TOPIC), { recursive: true });
  return result;
}
