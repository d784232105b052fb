/** What a connection keeps between its fetches, and how long a fetch waits. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { gzipSync } from 'node:zlib';
import { expect, onTestFinished, test, vi } from 'vitest';
import { Reads } from '../../../src/partition/reads.ts';
import { CODES } from '../../../src/server/kafka/wire/errors.ts';
import { SharedCluster } from './shared-port/cluster.ts';
import { connectTo, startNode } from './support/connect.ts';
import { Consumer } from './support/consumer.ts';
import { batchOf, fetchRequest, produce } from './support/requests.ts';
import type { Wire } from './support/wire.ts';

const LONG = { maxWaitMs: 20_000 };

/** The user `ann` has a session with all partitions of the topic `wide`. */
async function withSession(partitions: number) {
  const node = await startNode();
  await node.client.admin.createTopic({ name: 'wide', partitions });
  const writer = await node.connectAs('writer', { admin: true });
  const wire = await node.connectAs('ann', { read: ['wide'] });
  const consumer = new Consumer(wire, 'wide', partitions);
  expect(Object.keys(await consumer.poll())).toHaveLength(partitions);
  const append = (partition: number, value: string) => produce(writer, 'wide', batchOf([value]), partition);
  return { ...node, admin: node.client.admin, writer, wire, consumer, append };
}

/** @returns the result, and the whole seconds that it took. */
async function timed<T>(work: Promise<T>): Promise<readonly [T, number]> {
  const startMs = Date.now();
  return [await work, Math.floor((Date.now() - startMs) / 1_000)];
}

test('a response names only the partitions with records or with new offsets', async () => {
  const { consumer, append, admin } = await withSession(3);
  expect(await timed(consumer.poll(LONG))).toEqual([{}, 20]);
  await append(0, 'a');
  expect(await timed(consumer.poll(LONG))).toEqual([{ 0: ['a'] }, 0]);
  consumer.offsets.set(0, 0);
  expect(await timed(consumer.poll(LONG))).toEqual([{ 0: ['a'] }, 0]);
  await admin.trim('wide', 1, 0);
  expect(await consumer.poll()).toEqual({ 0: [] });
  consumer.offsets.delete(1);
  await append(1, 'b');
  expect(await consumer.poll()).toEqual({});
  consumer.offsets.set(1, 0);
  expect(await consumer.poll()).toEqual({ 1: ['b'] });
});

test('a record wakes a waiting fetch at once, and idle partitions are not looked at', async () => {
  const { consumer, append } = await withSession(20);
  const looks = vi.spyOn(Reads.prototype, 'bytesFrom');
  onTestFinished(() => looks.mockRestore());
  const [startMs, polled] = [Date.now(), consumer.poll(LONG)];
  await sleep(50);
  await append(7, 'a');
  expect(await polled).toEqual({ 7: ['a'] });
  expect(Date.now() - startMs).toBeLessThan(150);
  expect(looks).toHaveBeenCalledTimes(1);
});

test('a revoked permission ends a wait and hides new records, until it is granted again', async () => {
  const { consumer, append, admin } = await withSession(1);
  const polled = timed(consumer.poll(LONG));
  await sleep(50);
  await admin.setUser({ name: 'ann', read: [], append: ['wide'] });
  expect(await polled).toEqual([{ 0: CODES.TOPIC_AUTHORIZATION_FAILED }, 0]);
  await append(0, 'secret');
  expect(await consumer.poll(LONG)).toEqual({ 0: CODES.TOPIC_AUTHORIZATION_FAILED });
  await admin.setUser({ name: 'ann', read: ['wide'] });
  expect(await consumer.poll(LONG)).toEqual({ 0: ['secret'] });
});

test('a session reports a deleted topic, and follows a new topic of that name', async () => {
  const { consumer, append, admin } = await withSession(1);
  const polled = timed(consumer.poll(LONG));
  await admin.deleteTopic('wide');
  expect(await polled).toEqual([{ 0: CODES.UNKNOWN_TOPIC_OR_PARTITION }, 0]);
  await admin.createTopic({ name: 'wide' });
  expect(await consumer.poll()).toEqual({ 0: [] });
  await append(0, 'new');
  expect(await timed(consumer.poll(LONG))).toEqual([{ 0: ['new'] }, 0]);
});

test('a session reports that the leader has moved, and continues when it returns', async () => {
  const cluster = await SharedCluster.start(3, { kafka: { listen: '127.0.0.1:0' } });
  const leader = await cluster.leaderOf('orders');
  const wire = await connectTo(cluster.servers.get(leader)!.kafkaAddress!);
  const consumer = new Consumer(wire, 'orders', 1);
  await consumer.poll();
  const polled = timed(consumer.poll(LONG));
  await cluster.client.admin.transferLeader('orders', 0, cluster.othersOf(leader)[0]!);
  expect(await polled).toEqual([{ 0: CODES.NOT_LEADER_OR_FOLLOWER }, 0]);
  await cluster.client.admin.transferLeader('orders', 0, leader);
  await produce(wire, 'orders', batchOf(['a']));
  expect(await consumer.poll(LONG)).toEqual({ 0: ['a'] });
});

test('cached compressed batches count against a quota with their plain size', async () => {
  const { writer, connectAs } = await withSession(1);
  const batch = batchOf([[...Array(20_000).keys()].join()], { attributes: 1, transform: gzipSync });
  await produce(writer, 'wide', batch);
  const wire = await connectAs('bob', { read: ['wide'], quota: { readBytesPerSecond: batch.length + 1_000 } });
  const { responses, throttleTimeMs } = await wire.ask('Fetch', fetchRequest('wide', 0));
  expect(responses[0].partitions[0].records).toHaveLength(batch.length);
  expect(throttleTimeMs).toBeGreaterThan(0);
});

test('small responses starve no partition of a session', async () => {
  const { consumer, append } = await withSession(3);
  for (let at = 0; at < 180; at++) await append(at % 3, 'v');
  for (let left = 60; left > 0; left--) await consumer.poll({ maxBytes: 1 });
  expect(Math.min(...consumer.offsets.values())).toBeGreaterThan(3);
});

test("a batch above its partition's limit waits for at most one response, however busy the others are", async () => {
  const { consumer, writer, append } = await withSession(12);
  const large = batchOf(['a', 'b'].map((letter) => letter.repeat(600_000)));
  for (let left = 3; left > 0; left--) await produce(writer, 'wide', large, 11);
  for (let left = 6; left > 0; left--) {
    for (let partition = 0; partition < 11; partition++) await append(partition, 'v');
    await consumer.poll();
  }
  expect([...consumer.offsets.values()]).toEqual(Array(12).fill(6));
});

test.each([
  ['enough bytes have arrived in all partitions', { minBytes: 3_500 }, 4, 3],
  ['its time has passed', { minBytes: 100_000, maxWaitMs: 2_500 }, 3, 2],
  ['the response is full', { minBytes: 100_000, maxBytes: 2_500 }, 2, 2],
])('a fetch waits until %s', async (_, limits, records, seconds) => {
  const { consumer, append } = await withSession(2);
  await append(0, 'v'.repeat(1_000));
  const polled = timed(consumer.poll({ ...LONG, ...limits }));
  for (let at = 1; at < 6; at++) await sleep(1_010).then(() => append(at % 2, 'v'.repeat(1_000)));
  const [values, took] = await polled;
  expect([Object.values(values).flat().length, took]).toEqual([records, seconds]);
});

test('a session is only for its connection and its next epoch', async () => {
  const { consumer, wire, writer } = await withSession(1);
  const errorOf = async (via: Wire, sessionEpoch: number, version?: number) =>
    (await via.ask('Fetch', { sessionId: consumer.session.id, sessionEpoch }, version)).errorCode;
  expect(await errorOf(writer, 1)).toBe(CODES.FETCH_SESSION_ID_NOT_FOUND);
  expect(await errorOf(wire, 2)).toBe(CODES.INVALID_FETCH_SESSION_EPOCH);
  expect(await errorOf(wire, 1, 13)).toBe(CODES.FETCH_SESSION_TOPIC_ID_ERROR);
  expect(await errorOf(wire, 1)).toBe(CODES.NONE);
});

test("a user at the node's limit is served without a session, and leaves room for other users", async () => {
  const { wire, writer, consumer, connectAs } = await withSession(1);
  // Each of these names counts as 126 partitions.
  const topics = Array.from({ length: 400 }, (_, at) => fetchRequest(`${at}`.padEnd(32_000, 'x'), 0).topics[0]);
  const open = (via: Wire) => via.ask('Fetch', { sessionEpoch: 0, topics });
  const second = await connectAs('ann', { read: ['wide'] });
  expect((await open(second)).sessionId).not.toBe(0);
  const grown = await wire.ask('Fetch', { sessionId: consumer.session.id, sessionEpoch: 1, topics });
  expect(grown.errorCode).toBe(CODES.FETCH_SESSION_ID_NOT_FOUND);
  const { sessionId, responses } = await open(wire);
  expect([sessionId, responses.length]).toEqual([0, 400]);
  expect((await open(writer)).sessionId).not.toBe(0);
  second.close();
  await sleep(100);
  expect((await open(wire)).sessionId).not.toBe(0);
});
