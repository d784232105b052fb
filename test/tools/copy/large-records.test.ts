/** The largest stored records pass through carrying, dead letters, backups and mirrors, whatever the limits are. */
// @module-tag slow
import { expect, test } from 'vitest';
import { type Client, createClient, nodePlatform } from '../../../src/client/index.ts';
import { BATCH_BYTES_MAX, encodeRecordBatch } from '../../../src/protocol/index.ts';
import type { TestBroker } from '../../../src/testing/index.ts';
import { crc32c } from '../../../storage/index.ts';
import { openNode } from '../../server/support/real-node.ts';
import { AS_RESTORE, DAY_MS, Scene } from '../backup/support/scene.ts';
import { copy, HOUR_MS, Region, until } from '../mirror/support.ts';

/** The size of the value that fills the largest batch. */
const LARGEST = BATCH_BYTES_MAX - 74;
const LOWEST_LIMITS = { limits: { recordBytesMax: 1_024, batchBytesMax: 4_096 }, wal: { segmentBytes: 64 * 1024 } };

const letterValue = (bytes: number): Buffer => Buffer.alloc(bytes, 'abcdefg');
const describeValue = (value: Uint8Array): number | string =>
  letterValue(value.length).equals(value) ? value.length : 'changed';

/** A client that builds its own batches is bound only by the batch limit, like a Kafka producer that compresses. */
async function store(client: Client, ...sizes: readonly number[]): Promise<void> {
  await client.admin.createTopic({ name: 'mails', retention: { maxAgeMs: HOUR_MS } });
  await client.admin.ensureQueue({ topic: 'mails', name: 'send' });
  const appender = await client.topic('mails').batchAppender(0);
  for (const bytes of sizes) {
    await appender.append(encodeRecordBatch([{ value: letterValue(bytes) }], { nowMs: Date.now(), crc32c }), 1);
  }
}

/** Settles the next jobs. @returns the sizes of their values. */
async function work(client: Client, count: number, how: 'ack' | 'reject' | 'retry'): Promise<(number | string)[]> {
  const sizes: (number | string)[] = [];
  for await (const job of client.topic('mails').queue('send').jobs()) {
    if (how === 'retry') await job.retry({ afterMs: 30 * DAY_MS });
    else await (how === 'ack' ? job.ack() : job.reject('\u0001'.repeat(1_000)));
    if (sizes.push(describeValue(job.value)) === count) break;
  }
  return sizes;
}

/** Stores jobs, postpones them, and lets retention pass their records. */
async function carry(broker: TestBroker, client: Client, ...sizes: readonly number[]): Promise<void> {
  await store(client, ...sizes);
  await work(client, sizes.length, 'retry');
  await client.admin.snapshot('mails', 0);
  await broker.advance(2 * HOUR_MS);
  await until('retention', async () => (await client.topic('mails').tail()).earliest === sizes.length);
}

async function restoredWithLowestLimits(scene: Scene): Promise<Client> {
  const { clientUrl } = await openNode(LOWEST_LIMITS);
  const client = createClient(nodePlatform, clientUrl!, AS_RESTORE);
  await scene.save();
  await scene.restore('backup', { client });
  return client;
}

test('the largest value fills a batch', () => {
  expect(encodeRecordBatch([{ value: letterValue(LARGEST) }], { nowMs: 0, crc32c })).toHaveLength(BATCH_BYTES_MAX);
});

test('carried jobs are backed up and restored', async () => {
  await using scene = await Scene.start();
  await carry(scene.eu, scene.source, 500_000, LARGEST);
  await scene.save();
  await scene.restore();
  await scene.us.advance(31 * DAY_MS);
  expect(await work(scene.target, 2, 'ack')).toEqual([500_000, LARGEST]);
});

test('a carried job is mirrored and promoted', async () => {
  await using eu = await Region.start();
  await using us = await Region.start();
  await carry(eu.broker, eu.client, LARGEST);
  await copy(eu, us, ['mails']);
  await us.promote();
  await us.broker.advance(31 * DAY_MS);
  expect(await work(us.client, 1, 'ack')).toEqual([LARGEST]);
});

test('a cluster with the lowest limits restores a job, keeps its dead letter, and redrives it from there', async () => {
  await using scene = await Scene.start();
  await store(scene.source, LARGEST);
  await using client = await restoredWithLowestLimits(scene);
  expect(await work(client, 1, 'reject')).toEqual([LARGEST]);
  await until('the letter', async () => (await client.admin.describeQueue('mails', 'send')).partitions[0]!.dead === 1);
  await client.admin.trim('mails', 1);
  await client.admin.run('redriveQueue', { topic: 'mails', queue: 'send' });
  expect(await work(client, 1, 'ack')).toEqual([LARGEST]);
});

test('a dead letter above the largest batch is restored and read', async () => {
  await using scene = await Scene.start();
  await store(scene.source, LARGEST);
  await work(scene.source, 1, 'reject');
  await until('the letter', async () => (await scene.source.topic('mails.dead').tail()).offset === 1);
  await using client = await restoredWithLowestLimits(scene);
  const letters = client.topic('mails.dead');
  expect((await letters.read()).records.map(({ value }) => describeValue(value))).toEqual([LARGEST]);
  const [sizes, subscription] = [[] as (number | string)[], letters.subscribe({ to: 'tail' })];
  for await (const { value } of subscription) sizes.push(describeValue(value));
  expect(sizes).toEqual([LARGEST]);
});

test('a cluster with the lowest limits restores and delivers a delayed batch that exceeds a request', async () => {
  await using scene = await Scene.start();
  await scene.source.admin.createTopic({ name: 'reminders' });
  const records = Array.from({ length: 4 }, () => ({ value: letterValue(1_040_000) }));
  await scene.source.topic('reminders').appendLater(records, { afterMs: 20_000 });
  await using client = await restoredWithLowestLimits(scene);
  expect((await client.topic('reminders').tail()).offset).toBe(0);
  const { records: arrived } = await client.topic('reminders').read({ waitMs: 30_000 });
  expect(arrived.map(({ value }) => describeValue(value))).toEqual(Array(4).fill(1_040_000));
});

test('an import refuses a payload that would replace other batches', async () => {
  await using scene = await Scene.start();
  await scene.source.admin.createTopic({ name: 'mails' });
  const [{ admin }, place] = [scene.source, { topic: 'mails', partition: 0 }];
  const options = { payload: [encodeRecordBatch([{ value: letterValue(1) }], { nowMs: 0, crc32c })] };
  await expect(admin.run('importParcel', { ...place, batches: 'AAAA' }, options)).rejects.toThrow('must be empty');
  await expect(admin.run('importLater', { ...place, later: [] }, options)).rejects.toThrow('exactly one item');
});
