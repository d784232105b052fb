/** A topic changes while it is switched to streams. The keys must be checked against its final partitions. */
// @module-tag slow
import { afterEach, expect, onTestFinished, test, vi } from 'vitest';
import { Topics } from '../../../src/broker/topics/topics.ts';
import { KeyCheck } from '../../../src/features/streams/key-check.ts';
import {
  crc32cPortable,
  encodeRecordBatch,
  LogError,
  partitionOfKey,
  type TopicInfo,
} from '../../../src/protocol/index.ts';
import { withoutCatalogReports } from '../../broker/support/catalog-reports.ts';
import { started, THREE } from '../../broker/support/clients.ts';
import { crashAll } from '../../broker/support/endings.ts';
import type { SimCluster } from '../../broker/support/sim-cluster.ts';

afterEach(crashAll);

const TOPIC = { topic: 'chats' };
/** Belongs in partition 0 of one or two, and in partition 1 of three. */
const KEY = [...'abcdefghijklmnopqrstuvwxyz']
  .map((key) => Buffer.from(key))
  .find((key) => partitionOfKey(key, 2) === 0 && partitionOfKey(key, 3) === 1)!;

const enable = (cluster: SimCluster, on = 'n1'): Promise<object> => cluster.broker(on).run('enableStreams', TOPIC);
const grow = (cluster: SimCluster): Promise<object> =>
  cluster.broker('n1').run('setPartitions', { ...TOPIC, partitions: 3, anyOrder: true });

function append(cluster: SimCluster, partition: number): Promise<object> {
  const batch = encodeRecordBatch([{ key: KEY, value: KEY }], { nowMs: 1, crc32c: crc32cPortable });
  const request = { topic: { name: 'chats' }, partition, batch, producer: undefined, redirect: false };
  return cluster.broker('n1').append(request);
}

async function withTopic(partitions: number): Promise<SimCluster> {
  const cluster = await started(THREE);
  await cluster.createTopic('chats', { partitions });
  // The first use of a feature needs every node.
  await cluster.wait(cluster.broker('n1').run('createTopic', { name: 'first', streams: true }));
  return cluster;
}

async function expectRefusal(cluster: SimCluster, switching: Promise<object>, partition: number): Promise<void> {
  await expect(cluster.wait(switching)).rejects.toMatchObject({ code: 'INVALID', details: { partition } });
}

/** Runs `change` between the next key check and its entry. */
function beforeEntry(change: () => Promise<unknown>): void {
  const original = Topics.prototype.change;
  const spy = vi.spyOn(Topics.prototype, 'change').mockImplementation(async function (this: Topics, ...args) {
    if (args[0].kind !== 'begin-streams') return await original.apply(this, args);
    spy.mockRestore();
    await change();
    return await this.change(...args);
  });
  onTestFinished(() => spy.mockRestore());
}

test.each([1, 2])('a topic of %i partitions cannot both grow and be switched', async (partitions) => {
  const cluster = await withTopic(partitions);
  await cluster.wait(append(cluster, 0));
  const [growing, switching] = await cluster.wait(Promise.allSettled([grow(cluster), enable(cluster)]));
  expect([growing.status, switching.status].sort()).toEqual(['fulfilled', 'rejected']);
});

test('a topic that grows after its key check is checked again', async () => {
  const cluster = await withTopic(2);
  await cluster.wait(append(cluster, 0));
  beforeEntry(() => grow(cluster));
  await expectRefusal(cluster, enable(cluster), 0);
});

test('a topic that is recreated after its key check is checked again', async () => {
  const cluster = await withTopic(2);
  beforeEntry(async () => {
    await cluster.broker('n1').run('deleteTopic', TOPIC);
    await cluster.broker('n1').run('createTopic', { name: 'chats', partitions: 2 });
    await append(cluster, 1);
  });
  await expectRefusal(cluster, enable(cluster), 1);
});

test('a request for a copy does not switch the topic that has replaced it', async () => {
  const cluster = await withTopic(2);
  const broker = cluster.broker('n1');
  const mirror = { source: 'eu:4437', clusterId: 'eu', topicId: 900, epoch: 1 };
  await cluster.wait(broker.run('setMirror', { ...TOPIC, mirror }));
  const describe = (): Promise<TopicInfo> =>
    cluster.wait(cluster.broker('n1').run('describeTopic', { topic: 'chats' }));
  const { id } = await describe();
  beforeEntry(async () => {
    await broker.run('deleteTopic', TOPIC);
    await broker.run('createTopic', { name: 'chats', partitions: 2 });
  });
  const switching = broker.run('enableStreams', { ...TOPIC, ifCopy: String(id) });
  await expect(cluster.wait(switching)).rejects.toMatchObject({ code: 'TOPIC_NOT_FOUND' });
  expect((await describe()).streams).not.toBe(true);
});

test('a topic that grows and has no misplaced record is switched', async () => {
  const cluster = await withTopic(2);
  beforeEntry(() => grow(cluster));
  expect(await cluster.wait(enable(cluster))).toEqual({ ...TOPIC, streams: true });
});

test('an interrupted key check is not continued after the topic has grown', async () => {
  const cluster = await withTopic(2);
  const interrupted = vi.spyOn(KeyCheck.prototype, 'run').mockRejectedValueOnce(new LogError('NOT_YET'));
  onTestFinished(() => interrupted.mockRestore());
  await expect(cluster.wait(enable(cluster))).rejects.toMatchObject({ code: 'NOT_YET' });
  await cluster.wait(grow(cluster));
  await cluster.wait(append(cluster, 2));
  await expectRefusal(cluster, enable(cluster), 2);
});

test('a node that has missed new partitions checks the keys', async () => {
  const cluster = await withTopic(1);
  await cluster.wait(append(cluster, 0));
  for (const id of ['n1', 'n2']) cluster.disconnect('n3', id);
  await cluster.time.advance(3_000);
  await cluster.wait(grow(cluster));
  for (const id of ['n1', 'n2']) cluster.connect('n3', id);
  await expectRefusal(cluster, enable(cluster, 'n3'), 0);
});

/** Cuts one follower off from the catalog's leader only. The third node leads the partitions. */
async function withLaggingReplica(): Promise<{
  cluster: SimCluster;
  leader: string;
  lagging: string;
  reconnect: () => void;
}> {
  withoutCatalogReports();
  const cluster = await withTopic(2);
  const catalogLeader = cluster.broker('n1').cluster().catalogLeader!;
  const [leader, lagging] = THREE.filter((id) => id !== catalogLeader) as [string, string];
  for (const partition of [0, 1]) {
    await cluster.wait(cluster.broker(leader).run('transferLeader', { ...TOPIC, partition, to: leader }));
  }
  cluster.disconnect(lagging, catalogLeader);
  await cluster.time.advance(3_000);
  return { cluster, leader, lagging, reconnect: () => cluster.connect(lagging, catalogLeader) };
}

test('a topic is not switched while a replica cannot learn of its new partitions', async () => {
  const { cluster, leader, reconnect } = await withLaggingReplica();
  await cluster.wait(cluster.broker(leader).run('setPartitions', { ...TOPIC, partitions: 3, anyOrder: true }));
  await expect(cluster.wait(enable(cluster, leader))).rejects.toMatchObject({ code: 'NOT_YET' });
  reconnect();
  await cluster.time.advance(3_000);
  expect(await cluster.wait(enable(cluster, leader))).toMatchObject({ streams: true });
});

test('a lagging replica that knows all partitions does not delay the switch', async () => {
  const { cluster, leader } = await withLaggingReplica();
  expect(await cluster.wait(enable(cluster, leader))).toMatchObject({ streams: true });
});

test("a topic is not switched while a partition's leader could not learn of it", async () => {
  const { cluster, leader, lagging } = await withLaggingReplica();
  const broker = cluster.broker(leader);
  await cluster.wait(broker.run('transferLeader', { ...TOPIC, partition: 1, to: lagging }));
  await expect(cluster.wait(enable(cluster, leader))).rejects.toMatchObject({ retriable: true, outcome: 'none' });
  // A topic whose switch has begun cannot grow.
  await cluster.wait(broker.run('setPartitions', { ...TOPIC, partitions: 3, anyOrder: true }));
});
