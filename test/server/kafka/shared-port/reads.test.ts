/** Fetch and ListOffsets on a follower, and on a node without a replica. */
// @module-tag slow
import { gzipSync } from 'node:zlib';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { Shedding } from '../../../../src/broker/nodes/shedding.ts';
import { Fetch } from '../../../../src/broker/reads/fetch.ts';
import { Reads } from '../../../../src/partition/reads.ts';
import { CODES } from '../../../../src/server/kafka/wire/errors.ts';
import { Consumer } from '../support/consumer.ts';
import { batchOf, fetchFrom, fetchRequest, produce, searchRequest } from '../support/requests.ts';
import { DISK_BYTES, SharedCluster, sleep } from './cluster.ts';

const LONG = { maxWaitMs: 20_000 };

/** A consumer of partition 0 on `node`, which has read the record `a`. The node has a replica only among three. */
async function reading(nodes: 3 | 5) {
  const cluster = await SharedCluster.start(nodes);
  const leader = await cluster.leaderOf('orders');
  const { replicas } = (await cluster.client.admin.describeTopic('orders')).partitions[0]!;
  const node = cluster.othersOf(leader).find((id) => nodes === 3 || !replicas.includes(id))!;
  const wire = cluster.connect(node);
  const consumer = new Consumer(wire, 'orders', 1);
  const append = async (value: string, timestampMs = 1_000, via = leader) => {
    using writer = cluster.connect(via);
    expect(await produce(writer, 'orders', batchOf([{ value, timestampMs }]))).toMatchObject({ errorCode: 0 });
  };
  /** Polls until a response has records or an error. */
  const next = async (withinMs: number, limits: object = LONG) => {
    for (const startMs = Date.now(); ;) {
      const { 0: result = [] } = await consumer.poll(limits);
      expect(Date.now() - startMs).toBeLessThan(withinMs);
      if (typeof result === 'number' || result.length > 0) return result;
    }
  };
  const offsetAt = async (timeMs: number) =>
    (await wire.ask('ListOffsets', searchRequest('orders', timeMs))).topics[0].partitions[0].offset;
  await append('a');
  expect(await next(200)).toEqual(['a']);
  return { cluster, leader, replicas, node, wire, consumer, append, next, offsetAt };
}

function spyOnForwarded() {
  const spy = vi.spyOn(Fetch.prototype, 'onForwarded');
  onTestFinished(() => spy.mockRestore());
  return spy;
}

describe.each([
  ['a follower', 3],
  ['a node without a replica', 5],
] as const)('%s', (_, nodes) => {
  test('serves sessions, minimum sizes, searches and trims', async () => {
    const { cluster, wire, consumer, append, next, offsetAt } = await reading(nodes);
    const startMs = Date.now();
    expect(await consumer.poll({ maxWaitMs: 5_000 })).toEqual({});
    expect(Date.now() - startMs).toBeGreaterThanOrEqual(5_000);
    const polled = next(450, { ...LONG, minBytes: 200 });
    for (const value of ['b', 'c', 'd']) await sleep(80).then(() => append(value, 2_000));
    expect(await polled).toEqual(['b', 'c', 'd']);
    expect(await Promise.all([-1, -2, -3, 1_500].map(offsetAt))).toEqual([4, 0, 1, 1]);
    await cluster.client.admin.trim('orders', 2, 0);
    expect(await Promise.all([0, -2].map(offsetAt))).toEqual([2, 2]);
    await sleep(200);
    for (const offset of [1, 5]) {
      expect(await fetchFrom(wire, 'orders', offset)).toMatchObject({ errorCode: CODES.OFFSET_OUT_OF_RANGE });
    }
  });

  test('reads elsewhere while it is cut off from the leader', async () => {
    const { cluster, leader, node, append, next, offsetAt } = await reading(nodes);
    const polled = next(3_000);
    await cluster.cut(node, [leader]);
    await append('b', 2_000);
    expect(await polled).toEqual(['b']);
    await append('c', 3_000);
    expect(await next(200)).toEqual(['c']);
    expect(await Promise.all([-1, 2_500].map(offsetAt))).toEqual([3, 2]);
    expect(await cluster.leaderOf('orders')).toBe(leader);
  });

  test.each(['killed', 'hung'])('reports no error while a %s leader is replaced', async (fault) => {
    const { cluster, leader, node, append, next } = await reading(nodes);
    const polled = next(4_500);
    const ended = fault === 'killed' ? cluster.kill(leader) : cluster.hang(leader, 8_000);
    await sleep(4_000);
    await append('b', 1_000, node);
    expect(await polled).toEqual(['b']);
    await ended;
  });
});

test.each([3, 5] as const)('a session on one of %i nodes follows a topic that is created again', async (nodes) => {
  const { cluster, node, consumer, append, next } = await reading(nodes);
  await cluster.client.admin.deleteTopic('orders');
  await sleep(100);
  expect(await next(1_000)).toBe(CODES.UNKNOWN_TOPIC_OR_PARTITION);
  await cluster.client.admin.createTopic({ name: 'orders' });
  await sleep(1_000);
  expect(await next(200)).toBe(CODES.OFFSET_OUT_OF_RANGE);
  consumer.offsets.set(0, 0);
  await append('new', 1_000, node);
  expect(await next(200)).toEqual(['new']);
});

test('a follower reads its own replica, and asks the leader for an offset that it lacks', async () => {
  const forwarded = spyOnForwarded();
  const { cluster, leader, node, consumer, append, next } = await reading(3);
  expect(forwarded).not.toHaveBeenCalled();
  cluster.network.stalledUntilMs.set(`${leader}>${node}`, Date.now() + 200);
  for (const value of ['b', 'c']) await append(value);
  consumer.offsets.set(0, 2);
  expect(await next(300)).toEqual(['c']);
  expect(forwarded).toHaveBeenCalledTimes(1);
});

test('a follower with a full disk reads elsewhere, until it has space again', async () => {
  const { cluster, node, append, next } = await reading(3);
  const disk = cluster.disks.get(node)!;
  Object.assign(disk, { freeBytes: 0, isOutOfRoom: () => true });
  for (const value of ['b', 'c', 'd'].map((letter) => letter.repeat(500_000))) {
    await append(value);
    expect(await next(2_000)).toEqual([value]);
  }
  Object.assign(disk, { freeBytes: DISK_BYTES, isOutOfRoom: () => false });
  await sleep(15_000);
  const forwarded = spyOnForwarded();
  await append('e');
  expect(await next(200)).toEqual(['e']);
  expect(forwarded.mock.calls.filter(([call]) => !call.isPoll)).toEqual([]);
});

test('a follower without a leader serves its records, but reports no high watermark', async () => {
  const cluster = await SharedCluster.start(5);
  await cluster.client.admin.createTopic({ name: 'wide', replicas: 5 });
  await cluster.client.topic('wide').append({ value: Buffer.from('a') });
  await sleep(1_000);
  const [node, other] = cluster.othersOf(await cluster.leaderOf('wide'));
  const wire = cluster.connect(node!);
  expect(await fetchFrom(wire, 'wide', 1)).toMatchObject({ errorCode: 0, highWatermark: 1 });
  for (const id of cluster.ids) if (id !== node && id !== other) await cluster.kill(id);
  await sleep(1_000);
  expect(await fetchFrom(wire, 'wide', 1)).toMatchObject({ errorCode: 0, highWatermark: -1 });
  const { highWatermark, records } = await fetchFrom(wire, 'wide', 0);
  expect([highWatermark, records.length > 0]).toEqual([-1, true]);
});

test('a node without a replica reports no high watermark of a follower that has no leader', async () => {
  const { cluster, leader, replicas, wire } = await reading(5);
  await sleep(1_000);
  for (const id of [leader, replicas.find((each) => each !== leader)!]) await cluster.kill(id);
  await sleep(5_000);
  for (const offset of [0, 1, 1]) {
    const { errorCode, highWatermark, records } = await fetchFrom(wire, 'orders', offset);
    expect([errorCode, highWatermark, records.length > 0]).toEqual([0, -1, offset === 0]);
  }
});

test('a partition without a reachable replica gets a retriable error, and causes no busy loop', async () => {
  const cluster = await SharedCluster.start(3);
  await cluster.client.admin.createTopic({ name: 'single', replicas: 1 });
  const leader = await cluster.leaderOf('single');
  const node = cluster.othersOf(leader)[0]!;
  const fetched = fetchFrom(cluster.connect(node), 'single', 0, LONG);
  await sleep(1_000);
  await cluster.kill(leader);
  expect(await fetched).toMatchObject({ errorCode: CODES.NOT_LEADER_OR_FOLLOWER });
  await sleep(5_000);
  const startMs = Date.now();
  const { errorCode } = await fetchFrom(cluster.connect(node), 'single', 0, { maxWaitMs: 1_000 });
  expect([errorCode, Math.floor((Date.now() - startMs) / 1_000)]).toEqual([CODES.NOT_LEADER_OR_FOLLOWER, 1]);
});

test('a peer with slow ticks sheds no read of a Kafka client', async () => {
  const { wire } = await reading(5);
  const { tick } = Shedding.prototype;
  const spies = [
    vi.spyOn(Reads.prototype, 'isInMemory').mockReturnValue(false),
    vi.spyOn(Shedding.prototype, 'skip').mockReturnValue(),
    vi.spyOn(Shedding.prototype, 'tick').mockReturnValue(),
  ] as const;
  onTestFinished(() => {
    for (const spy of spies) spy.mockRestore();
  });
  const nodes = () => [...new Set(spies[2].mock.contexts as Shedding[])];
  for (let left = 8; left > 0; left--) {
    await sleep(500);
    for (const shedding of nodes()) tick.call(shedding);
  }
  expect(nodes().filter(({ isShedding }) => isShedding)).toHaveLength(5);
  expect(await fetchFrom(wire, 'orders')).toMatchObject({ errorCode: 0, values: ['a'] });
});

test.each(['its readers leave', 'its topic is deleted'])('one poll serves all readers, until %s', async (end) => {
  const { cluster, node, append } = await reading(5);
  await sleep(100);
  const forwarded = spyOnForwarded();
  const fetched = Array.from({ length: 10 }, () => fetchFrom(cluster.connect(node), 'orders', 1, LONG));
  await sleep(3_000);
  expect(forwarded).toHaveBeenCalledTimes(1);
  await append('b');
  for (const { values } of await Promise.all(fetched)) expect(values).toEqual(['b']);
  expect(await forwarded.mock.results[0]!.value).toMatchObject({ head: { tail: 2 }, bytes: [] });
  await (end === 'its readers leave'
    ? sleep(33_000)
    : cluster.client.admin.deleteTopic('orders').then(() => sleep(1_000)));
  forwarded.mockClear();
  await sleep(3_000);
  expect(forwarded).not.toHaveBeenCalled();
});

test('remote partitions are read concurrently, and stay compressed', async () => {
  const cluster = await SharedCluster.start(3);
  await cluster.client.admin.createTopic({ name: 'wide', partitions: 30, replicas: 1 });
  const wire = cluster.connect('n1');
  const batch = batchOf(['v'.repeat(2_000)], { attributes: 1, transform: gzipSync });
  const topics = Array.from({ length: 30 }, (_, partition) => fetchRequest('wide', 0, partition).topics[0]);
  for (const partition of topics.keys()) await produce(wire, 'wide', batch, partition);
  const startMs = Date.now();
  const { responses } = await wire.ask('Fetch', { topics });
  // Twenty reads in sequence would take 40 ms.
  expect(Date.now() - startMs).toBeLessThan(20);
  expect(responses[0].partitions).toHaveLength(30);
  for (const { records } of responses[0].partitions) expect(records).toHaveLength(batch.length);
});

test('the reads of many connections take turns at a peer', async () => {
  const { cluster, node, leader } = await reading(5);
  const wires = Array.from({ length: 100 }, () => cluster.connect(node));
  await sleep(100);
  const forwarded = spyOnForwarded();
  cluster.network.stalledUntilMs.set(`${leader}>${node}`, Date.now() + 200);
  const fetched = Promise.all(wires.map((wire) => fetchFrom(wire, 'orders')));
  await sleep(100);
  expect(forwarded).toHaveBeenCalledTimes(64);
  for (const { values } of await fetched) expect(values).toEqual(['a']);
});
