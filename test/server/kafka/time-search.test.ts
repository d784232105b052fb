/** A search by time finds the record that a consumer of the whole partition would find. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, expect, test, vi } from 'vitest';
import { ReplicaReads } from '../../../src/broker/reads/replica-reads.ts';
import { Reads } from '../../../src/partition/reads.ts';
import { TIMES } from '../../../src/server/kafka/records/list-offsets.ts';
import { TimeIndex } from '../../../src/server/kafka/records/time-index.ts';
import { CODES } from '../../../src/server/kafka/wire/errors.ts';
import { Prng } from '../../raft/support/prng.ts';
import { amount, firstSeed } from '../../support/amount.ts';
import { eventually } from '../../support/eventually.ts';
import { startNode } from './support/connect.ts';
import { batchOf, fetchFrom, produce, searchRequest } from './support/requests.ts';
import type { Message, Wire } from './support/wire.ts';

const SEEDS = Array.from({ length: amount(1, 20) }, (_, at) => firstSeed() + at);
const { read } = Reads.prototype;

afterEach(() => void vi.restoreAllMocks());

async function search(wire: Wire, timeMs: number, topic = 'orders'): Promise<Message> {
  return (await wire.ask('ListOffsets', searchRequest(topic, timeMs))).topics[0].partitions[0];
}

/** Each record of `orders` fills a page, and has its offset as its timestamp. */
async function begin(pages: number) {
  const node = await startNode({ compaction: { lagMsMax: 1_000 } });
  const wire = await node.connect();
  for (let at = 0; at < pages; at++) {
    await produce(wire, 'orders', batchOf([{ value: 'x'.repeat(600_000), timestampMs: at }]));
  }
  return { ...node, wire };
}

function beforeEachRead(step: () => Promise<unknown>): void {
  vi.spyOn(Reads.prototype, 'read').mockImplementation(async function (this: Reads, ...request) {
    await step();
    return await read.apply(this, request);
  });
}

test.each(SEEDS)('searches stay exact through trims, compaction and a recreated topic, seed %i', async (seed) => {
  const { wire, client, connect } = await begin(0);
  const [random, other] = [new Prng(seed), await connect()];
  const anyTime = () => random.pick([0, 4e12]) + random.below(100);
  for (const _ of ['first', 'recreated']) {
    await client.admin.createTopic({ name: 'table', compaction: {} });
    const times: number[] = [];
    for (let round = 0; round < 4; round++) {
      for (let left = 6; left > 0; left--) {
        const records = [1, 1, 500_000].map((bytes) => {
          return { key: `k${random.below(20)}`, value: 'x'.repeat(bytes), timestampMs: anyTime() };
        });
        times.push(...records.map(({ timestampMs }) => timestampMs));
        await produce(wire, 'table', batchOf(records));
      }
      // The index gets the records that are about to be removed.
      await Promise.all([search(wire, TIMES.maxTimestamp, 'table'), search(other, anyTime(), 'table')]);
      const earliest = round * 10 + 1;
      await client.admin.trim('table', earliest);
      await sleep(15_000);
      const offsets: number[] = [];
      for await (const { offset } of client.topic('table').subscribe({ to: 'tail' })) offsets.push(offset);
      expect(offsets.length).toBeLessThan(times.length - earliest);
      const largest = Math.max(...offsets.map((offset) => times[offset]!));
      for (const timeMs of [TIMES.maxTimestamp, 0, largest + 1, ...offsets.map((offset) => times[offset]!)]) {
        const offset = offsets.find((each) => times[each]! >= (timeMs < 0 ? largest : timeMs)) ?? -1;
        expect(await search(wire, timeMs, 'table')).toMatchObject({ offset, timestamp: times[offset] ?? -1 });
      }
    }
    await client.admin.deleteTopic('table');
  }
});

test('a search finds neither a stream marker nor an erased record', async () => {
  const { client, connect } = await startNode({ streams: { eraseMs: 1_000 } });
  const wire = await connect();
  await client.admin.createTopic({ name: 'chats', streams: true });
  for (const at of [0, 1]) await produce(wire, 'chats', batchOf([{ key: `k${at}`, value: 'v', timestampMs: at }]));
  expect(await search(wire, TIMES.maxTimestamp, 'chats')).toMatchObject({ offset: 1 });
  await client.topic('chats').stream('k1').delete();
  const isErased = async () => (await fetchFrom(wire, 'chats')).offsets.length === 1;
  await eventually(isErased, { what: 'erasing', timeoutMs: 120_000 });
  expect(await search(wire, TIMES.maxTimestamp, 'chats')).toMatchObject({ offset: 0 });
  expect(await search(wire, 1, 'chats')).toMatchObject({ errorCode: 0, offset: -1 });
});

test.each([4, 12])('only the first search reads all %i pages', async (pages) => {
  const { wire } = await begin(pages);
  const reads = vi.spyOn(Reads.prototype, 'read');
  for (const [timeMs, count] of [
    [pages - 1, pages + 2],
    [pages - 1, 2],
    [TIMES.maxTimestamp, 2],
  ] as const) {
    reads.mockClear();
    expect(await search(wire, timeMs)).toMatchObject({ offset: pages - 1 });
    expect(reads).toHaveBeenCalledTimes(count);
  }
});

test('a search that takes too long fails in time, and its retry continues', async () => {
  const { wire, log } = await begin(10);
  beforeEachRead(() => sleep(3_000));
  const startMs = Date.now();
  expect(await search(wire, 9)).toMatchObject({ errorCode: CODES.NOT_LEADER_OR_FOLLOWER });
  expect(Date.now() - startMs).toBeLessThan(22_000);
  expect(log()).toContain('A search by time is still reading');
  expect(await search(wire, 9)).toMatchObject({ errorCode: 0, offset: 9 });
});

test('a search that a trim overtakes gets a retriable error', async () => {
  const { wire, client } = await begin(2);
  beforeEachRead(() => client.admin.trim('orders', 1));
  expect(await search(wire, 0)).toMatchObject({ errorCode: CODES.NOT_LEADER_OR_FOLLOWER });
  expect(await search(wire, 0)).toMatchObject({ errorCode: 0, offset: 1 });
});

test('a replica keeps its index in a later term', async () => {
  const { wire } = await begin(4);
  await search(wire, 3);
  const { stamp } = ReplicaReads.prototype;
  vi.spyOn(ReplicaReads.prototype, 'stamp').mockImplementation(function (this: ReplicaReads, ...request) {
    return { ...stamp.apply(this, request), term: 99 };
  });
  const reads = vi.spyOn(Reads.prototype, 'read');
  expect(await search(wire, 3)).toMatchObject({ offset: 3 });
  expect(reads.mock.calls[0]![0]).toBe(2);
});

test('the index of a log of 20 GiB has at most 4,096 ranges, which leave no record out', () => {
  const index = new TimeIndex();
  const offsets = [...Array(20_480).keys()];
  for (const at of offsets) index.extend({ start: at, end: at + 1, bytes: 1 << 20, boundMs: at });
  const ranges = offsets.map((at) => index.firstReaching(at)!);
  expect(ranges.every(({ start, end }, at) => start <= at && at < end)).toBe(true);
  expect(new Set(ranges).size).toBe(2_560);
});
