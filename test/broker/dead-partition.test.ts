/** One partition has no leader, because its only replica is on a node that is down. Nothing else stops. */
// @module-tag slow
import { afterEach, expect, test } from 'vitest';
import type { BrokerApi } from '../../src/api/index.ts';
import { append, failure, started, THREE } from './support/clients.ts';
import { crashAll } from './support/endings.ts';
import type { SimCluster } from './support/sim-cluster.ts';

afterEach(crashAll);

const QUEUE = { topic: 'jobs', queue: 'mails' };

async function withDeadPartition(): Promise<{ readonly cluster: SimCluster; readonly dead: number }> {
  const cluster = await started(THREE);
  const n1 = cluster.broker('n1');
  await cluster.wait(n1.run('createTopic', { name: 'jobs', partitions: 3, replicas: 1, streams: true }));
  await cluster.wait(n1.run('createTopic', { name: 'plain', partitions: 3, replicas: 1 }));
  await cluster.wait(n1.run('createQueue', { ...QUEUE }));
  const positions = [0, 1, 2].map((partition) => ({ topic: 'jobs', partition, next: 0 }));
  await cluster.wait(n1.run('savePositions', { group: 'readers', positions }));
  const { partitions } = await cluster.wait(n1.run('describeTopic', { topic: 'jobs' }));
  const dead = partitions.findIndex(({ leader }) => leader === 'n3');
  await cluster.crash('n3');
  await cluster.time.advance(3_000);
  return { cluster, dead };
}

test('operations on several partitions answer soon, and name the one that is missing', async () => {
  const { cluster, dead } = await withDeadPartition();
  const n1 = cluster.broker('n1');
  const soon = async <T>(name: string, call: (broker: BrokerApi) => Promise<T>): Promise<T> => {
    const sinceMs = cluster.time.nowMs;
    const answer = await cluster.wait(call(n1));
    expect(cluster.time.nowMs - sinceMs, name).toBeLessThan(1_500);
    return answer;
  };
  const missing = [{ partition: dead, reason: expect.stringContaining('"jobs" has no leader') }];
  const others = [0, 1, 2].filter((partition) => partition !== dead).map((partition) => ({ partition }));
  const described = await soon('describeQueue', (api) => api.run('describeQueue', { ...QUEUE, partial: true }));
  expect(described).toMatchObject({ missing, partitions: others });
  expect(await soon('createQueue', (api) => api.run('createQueue', { ...QUEUE }))).toMatchObject({ missing });
  expect(await soon('listStreams', (api) => api.run('listStreams', { topic: 'jobs', partial: true }))).toMatchObject({
    streams: [],
    missing,
  });
  expect((await soon('describeTopic', (api) => api.run('describeTopic', { topic: 'jobs' }))).partitions).toHaveLength(
    3,
  );
  expect(
    (await soon('describeGroup', (api) => api.run('describeGroup', { group: 'readers' }))).partitions,
  ).toHaveLength(3);
  expect((await soon('listGroups', (api) => api.run('listGroups', {}))).groups).toHaveLength(1);
  await soon('setRetention', (api) => api.run('setRetention', { topic: 'jobs', maxRecords: 1_000 }));
  await soon('setPartitions', (api) => api.run('setPartitions', { topic: 'plain', partitions: 5, anyOrder: true }));
  await soon('cluster', (api) => api.run('cluster', {}));
});

test('a caller that needs every partition gets the reason before its deadline', async () => {
  const { cluster, dead } = await withDeadPartition();
  const sinceMs = cluster.time.nowMs;
  const error = await cluster.wait(failure(cluster.broker('n1').run('describeQueue', { ...QUEUE })));
  expect(error).toMatchObject({ code: 'NO_LEADER', outcome: 'none', details: { topic: 'jobs', partition: dead } });
  expect(cluster.time.nowMs - sinceMs).toBeLessThan(5_000);
});

test('an append that is repeated by its client soon gets the reason; others wait for a leader', async () => {
  const cluster = await started(THREE);
  await cluster.wait(cluster.broker('n1').run('createTopic', { name: 'jobs', replicas: 1 }));
  const { partitions } = await cluster.wait(cluster.broker('n1').run('describeTopic', { topic: 'jobs' }));
  const dead = partitions[0]!.leader!;
  await cluster.crash(dead);
  await cluster.time.advance(3_000);
  const on = THREE.find((id) => id !== dead)!;
  const waited = async (timeoutMs?: number): Promise<number> => {
    const sinceMs = cluster.time.nowMs;
    const producer = { id: 'a'.repeat(32), epoch: 0, sequence: 0 };
    const error = await cluster.wait(
      failure(append(cluster, 'jobs', ['a'], { on, producer, ...(timeoutMs !== undefined && { timeoutMs }) })),
    );
    expect(error).toMatchObject({ code: 'NO_LEADER', outcome: 'none' });
    return cluster.time.nowMs - sinceMs;
  };
  expect(await waited(5_000)).toBeLessThan(1_500);
  expect(await waited()).toBeGreaterThan(9_000);
});
