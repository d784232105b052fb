/** What a fetch returns for gaps, tombstones and uneven backlogs. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { type Client, utf8 } from '../../../src/index.ts';
import { BATCH_OVERHEAD_BYTES, crc32cPortable, verifyBatch } from '../../../src/protocol/index.ts';
import { CODES } from '../../../src/server/kafka/wire/errors.ts';
import { eventually } from '../../support/eventually.ts';
import { appendUnmarked } from '../../support/tables.ts';
import { coordinates, startNode } from './support/connect.ts';
import { Member } from './support/member.ts';
import { batchOf, consumed, fetchFrom, fetchRequest, produce, searchRequest } from './support/requests.ts';

/** The topic `chats` has three records, and then three markers. */
async function closedStreams() {
  const { client, connect } = await startNode();
  const wire = await connect();
  const keys = ['ann', 'bob', 'eve'];
  await client.admin.createTopic({ name: 'chats', streams: true });
  for (const key of keys) await produce(wire, 'chats', batchOf([{ key, value: 'hi' }]));
  for (const key of keys) await client.topic('chats').stream(key).close();
  return { client, wire };
}

/** Starts a new timeline, as a restore does, but without a backup. */
async function restoreInPlace({ admin }: Client, topic: string): Promise<void> {
  const { id } = await admin.describeTopic(topic);
  const timelines = [{ clusterId: (await admin.cluster()).clusterId!, number: id, firstOffsets: [] }];
  const mirror = { source: 'elsewhere', clusterId: 'e'.repeat(32), topicId: id, epoch: 1 };
  await admin.setMirror(topic, mirror, { timelines, again: true });
  await admin.promoteTopic(topic, { forgetSource: true });
}

test('the filler of a gap has no record, or for older clients only one below their offset', async () => {
  const { wire } = await closedStreams();
  const fillerOf = async (version: number): Promise<Buffer> =>
    (await wire.ask('Fetch', fetchRequest('chats', 3), version)).responses[0].partitions[0].records;
  const [older, newer] = [await fillerOf(10), await fillerOf(11)];
  expect([older, newer].map((filler) => consumed(filler, 3).next)).toEqual([6, 6]);
  expect(verifyBatch(older, crc32cPortable)).toMatchObject({ baseOffset: 2, recordCount: 1 });
  expect(newer).toHaveLength(BATCH_OVERHEAD_BYTES);
});

test('a consumer that ignores fillers waits at the tail, and misses no record when its gap is trimmed', async () => {
  const { wire, client } = await closedStreams();
  const startMs = Date.now();
  const fetch = () => fetchFrom(wire, 'chats', 3, { maxWaitMs: 5_000, maxBytes: 1 });
  for (const next of [4, 5, 6, 6]) expect(await fetch()).toMatchObject({ values: [], next });
  const waiting = fetch();
  await sleep(1_000);
  await client.admin.trim('chats', 6);
  await client.topic('chats', utf8).append({ key: 'joe', value: 'new' });
  expect(await waiting).toMatchObject({ errorCode: 0, offsets: [6] });
  expect(Math.floor((Date.now() - startMs) / 1_000)).toBe(6);
});

test('a fetch beyond the tail of a restored topic is out of range', async () => {
  const { client, connect } = await startNode();
  const wire = await connect();
  await produce(wire, 'orders', batchOf([{ value: 'kept' }]));
  await restoreInPlace(client, 'orders');
  expect(await fetchFrom(wire, 'orders', 1)).toMatchObject({ errorCode: 0 });
  expect(await fetchFrom(wire, 'orders', 2)).toMatchObject({ errorCode: CODES.OFFSET_OUT_OF_RANGE });
});

test('a search by time uses the timestamps of the records, also if a restore has not kept their append times', async () => {
  const { client, connect } = await startNode();
  const wire = await connect();
  const append = async (timestamp: number) =>
    (await client.topic('orders', utf8).append({ value: 'v', timestamp })).offset;
  const offsets = [await append(1_000), await append(2_000)];
  await restoreInPlace(client, 'orders');
  offsets.push(await append(3_000));
  for (const [at, timeMs] of [500, 1_500, 2_500].entries()) {
    const [found] = (await wire.ask('ListOffsets', searchRequest('orders', timeMs))).topics[0].partitions;
    expect(found).toMatchObject({ errorCode: 0, offset: offsets[at] });
  }
});

test('a member of the consumer protocol commits after a restore has raised the fencing tokens', async () => {
  const { client, connect } = await startNode();
  await restoreInPlace(client, 'orders');
  const wire = await connect();
  await coordinates(wire, 'billing');
  const member = await new Member(wire, 'ann').settle();
  expect(await member.commit(0, 0)).toBe(0);
});

test('a consumer that seeks back from a gap gets the records before it', async () => {
  const { wire } = await closedStreams();
  await fetchFrom(wire, 'chats', 3);
  expect(await fetchFrom(wire, 'chats', 2)).toMatchObject({ offsets: [2] });
});

test('a compacted batch is left out if all its records are below the offset', async () => {
  const { client, connect } = await startNode({ compaction: { lagMsMax: 1_000 } });
  const wire = await connect();
  await client.admin.createTopic({ name: 'table', compaction: {} });
  const update = { key: 'busy', value: 'v' };
  await produce(wire, 'table', batchOf([update, { key: 'kept', value: 'v' }, ...Array(98).fill(update)]));
  await produce(wire, 'table', batchOf([update]));
  const isCompacted = async () => (await fetchFrom(wire, 'table')).offsets.length === 2;
  await eventually(isCompacted, { what: 'compaction', timeoutMs: 60_000 });
  const fetch = (offset: number) => fetchFrom(wire, 'table', offset, { maxBytes: 1 });
  expect(await fetch(1)).toMatchObject({ offsets: [1] });
  expect(await fetch(2)).toMatchObject({ offsets: [], next: 100 });
  expect(await fetch(2)).toMatchObject({ offsets: [100] });
});

test.each([
  ['null in a compacted topic', { compaction: {} }, null],
  ['null in one without keepsEmpty', { compaction: { keepsEmpty: false } }, null],
  ['empty in another topic', {}, ''],
])("the unmarked empty value of logdrive's client is %s", async (_, settings, value) => {
  const { client, connect } = await startNode();
  await client.admin.createTopic({ name: 'users', ...settings });
  await appendUnmarked(client, 'users', ['k0=', 'k1=v', 'k2=']);
  const { records } = await fetchFrom(await connect(), 'users');
  verifyBatch(records, crc32cPortable);
  const expected = batchOf([value, 'v', value].map((each, at) => ({ key: `k${at}`, value: each })));
  expect(records.subarray(BATCH_OVERHEAD_BYTES)).toEqual(expected.subarray(BATCH_OVERHEAD_BYTES));
});

test('neighboring partitions with a backlog get equal shares among idle ones', async () => {
  const { client, connect } = await startNode();
  const wire = await connect();
  await client.admin.createTopic({ name: 'wide', partitions: 32 });
  const turns: number[] = Array(8).fill(0);
  for (const index of turns.keys()) await produce(wire, 'wide', batchOf(['x'.repeat(900_000)]), index);
  const partitions = Array.from({ length: 32 }, (_, partition) => ({ partition, partitionMaxBytes: 1 << 20 }));
  for (let left = 20; left > 0; left--) {
    const { responses } = await wire.ask('Fetch', { maxBytes: 50e6, topics: [{ topic: 'wide', partitions }] });
    for (const { partitionIndex, records } of responses[0].partitions) if (records.length > 0) turns[partitionIndex]!++;
  }
  expect(Math.min(...turns)).toBeGreaterThan(4);
});
