/** The settings of Kafka's clients, and the large records that they allow, in copies and dead letters. */
// @module-tag slow
import { gzipSync } from 'node:zlib';
import { expect, test } from 'vitest';
import { CODES } from '../../../src/server/kafka/wire/errors.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { connectTo } from '../../server/kafka/support/connect.ts';
import { batchOf, fetchFrom, produce } from '../../server/kafka/support/requests.ts';
import { type Texts, TopicAdmin } from '../../server/kafka/support/topic-admin.ts';
import { logdriveOk } from '../../support/command.ts';
import { Scene, work } from '../backup/support/scene.ts';
import { Mirror, Region } from '../mirror/support.ts';

const MiB = 1 << 20;
const SETTINGS = { 'max.message.bytes': '9000000', 'segment.ms': '60000', 'retention.ms': '-1' };
const LARGE_BYTES = 4 * MiB - 2_000;

const sizesIn = async (region: Region, topic = 'orders') => (await region.values(topic)).map(({ length }) => length);
const declaredIn = async ({ admin }: Region) => (await admin.describeTopic('orders')).kafka?.settings;
const startSource = () => Region.start((options) => testBroker({ ...options, kafka: true }));

async function withTopic({ broker }: Region, settings: Texts = SETTINGS) {
  const wire = await connectTo(broker.kafkaAddress!);
  const topic = new TopicAdmin(wire, 'orders');
  await topic.create(settings);
  const send = async (bytes: number, options = {}) =>
    (await produce(wire, 'orders', batchOf([{ key: 'k', value: 'x'.repeat(bytes) }], options))).errorCode;
  return { wire, topic, send };
}

test('a large record is stored if its batch fits max.message.bytes as sent, and 4 MiB uncompressed', async () => {
  await using eu = await startSource();
  const { wire, topic, send } = await withTopic(eu, {});
  const [zipped, refused] = [{ attributes: 1, transform: gzipSync }, CODES.MESSAGE_TOO_LARGE];
  expect([await send(2 * MiB), await send(2 * MiB, zipped), await send(4 * MiB, zipped)]).toEqual([
    refused,
    0,
    refused,
  ]);
  await topic.alter({ 'max.message.bytes': '10' });
  expect([await send(MiB - 1), await send(MiB, zipped)]).toEqual([0, refused]);
  await topic.alter(SETTINGS);
  expect([await send(LARGE_BYTES), await send(4 * MiB)]).toEqual([0, refused]);
  expect((await fetchFrom(wire, 'orders', 2)).values[0].length).toBe(LARGE_BYTES);
});

test('a large record becomes a dead letter, and is redriven', async () => {
  await using eu = await startSource();
  const { send } = await withTopic(eu);
  await eu.admin.ensureQueue({ topic: 'orders', name: 'mails' });
  await send(LARGE_BYTES);
  await work(eu.client, 1, (job) => job.reject('wrong'));
  expect(await sizesIn(eu, 'orders.dead')).toEqual([LARGE_BYTES]);
  expect(await eu.admin.redriveQueue('orders', 'mails')).toBe(1);
  expect((await eu.work('orders', 'mails', 1))[0]!.length).toBe(LARGE_BYTES);
});

test('a restore has the declarations and the large records, and `topic info` shows what has no effect', async () => {
  await using eu = await startSource();
  await using us = await Region.start();
  await using scene = await Scene.start();
  await (await withTopic(eu)).send(LARGE_BYTES);
  await scene.save('backup', { client: eu.client });
  await scene.restore('backup', { client: us.client });
  expect([await declaredIn(us), await sizesIn(us)]).toEqual([SETTINGS, [LARGE_BYTES]]);
  expect(`${(await logdriveOk(['topic', 'info', 'orders', '-s', us.url])).stdout}`).toMatch(
    /max\.message\.bytes=9000000\n +segment\.ms=60000 \(no effect\)\n/,
  );
});

test('a mirror copies large records, and follows the declarations', async () => {
  await using eu = await startSource();
  await using us = await Region.start();
  const { topic, send } = await withTopic(eu);
  await send(LARGE_BYTES);
  await using mirror = new Mirror(eu, us);
  const changed = { 'cleanup.policy': 'delete,compact', 'retention.ms': '999000999', 'min.compaction.lag.ms': '5' };
  for (const settings of [SETTINGS, undefined, changed]) {
    await topic.replace(settings ?? {});
    await mirror.round('orders');
    expect(await declaredIn(us)).toEqual(settings);
  }
  expect(await sizesIn(us)).toEqual([LARGE_BYTES]);
});
