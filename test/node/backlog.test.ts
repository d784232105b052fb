/** A node that starts is not ready until it has fetched what it has missed. */
// @module-tag slow
import { afterEach, expect, test } from 'vitest';
import { isPassed } from '../../src/api/index.ts';
import { Health } from '../../src/server/http/health.ts';
import { crashAll } from '../broker/support/endings.ts';
import type { Growing } from '../broker/support/growth.ts';
import { type LaggingCluster, OPTIONS, threeNodes } from '../broker/support/slow-link.ts';

afterEach(crashAll);

const isReady = (cluster: Growing, id: string) => cluster.broker(id).readiness().every(isPassed);
const failing = (cluster: Growing, id: string) =>
  cluster
    .broker(id)
    .readiness()
    .flatMap((check) => (isPassed(check) ? [] : check.name));

/** The records of partition 0 that the node's own replica has applied. */
async function tailOn(cluster: Growing, id: string): Promise<number> {
  return (await cluster.run('listTopics', {}, id)).topics[0]!.partitions[0]!.tail;
}

/** Restarts n3 with a backlog of 20 records, of which it receives two per second. */
async function returned(before?: (scene: LaggingCluster) => void): Promise<LaggingCluster> {
  const scene = await threeNodes();
  await scene.cluster.stop('n3');
  await scene.appendLarge(20);
  scene.bytesPerSecond.set('n3', 200_000);
  before?.(scene);
  await scene.cluster.start('n3', OPTIONS);
  return scene;
}

test('a node is ready once it has its backlog, and serves requests before', async () => {
  const { cluster } = await returned();
  const health = new Health();
  health.broker = cluster.broker('n3');
  await cluster.until(() => health.isServing(), 'n3 serves', 500);
  expect(failing(cluster, 'n3')).toEqual(['backlog']);
  await cluster.append(0, 0, 'n3');
  await cluster.until(() => health.isReady(), 'n3 is ready');
  expect(await tailOn(cluster, 'n3')).toBeGreaterThanOrEqual(20);
});

test('later appends and a change of leader do not move the target, and a ready node stays ready', async () => {
  const scene = await returned();
  const { cluster } = scene;
  await cluster.time.advance(1_000);
  await scene.appendLarge(60);
  await cluster.run('transferLeader', { topic: 't', partition: 0, to: 'n2' });
  await cluster.until(() => isReady(cluster, 'n3'), 'n3 is ready');
  expect(await tailOn(cluster, 'n3')).toBeOneOf([20, 21]);
  await scene.appendLarge(20);
  await cluster.time.advance(5_000);
  expect(isReady(cluster, 'n3')).toBe(true);
});

test('a node is not ready during the election after a crash of its leader', async () => {
  const { cluster } = await returned();
  await cluster.time.advance(1_000);
  await cluster.crash('n1');
  await cluster.until(() => isReady(cluster, 'n3'), 'n3 is ready');
  expect(await tailOn(cluster, 'n3')).toBe(20);
});

test('a node waits for as long as its replica makes progress', async () => {
  const { cluster } = await returned(({ bytesPerSecond }) => bytesPerSecond.set('n3', 40_000));
  await cluster.until(() => isReady(cluster, 'n3'), 'n3 is ready', 60_000);
  expect(await tailOn(cluster, 'n3')).toBe(20);
});

test('a replica without progress for 30 seconds does not count, and can-stop reports it', async () => {
  const { cluster } = await returned(({ bytesPerSecond }) => bytesPerSecond.set('n3', 1));
  const sinceMs = cluster.time.nowMs;
  await cluster.until(() => isReady(cluster, 'n3'), 'n3 is ready', 31_000);
  expect(cluster.time.nowMs - sinceMs).toBeGreaterThanOrEqual(30_000);
  const { atRisk } = await cluster.run('canStop', { nodes: ['n2'] });
  expect(atRisk).toMatchObject([{ topic: 't', reason: 'n2 would be stopped, and n3 is behind.' }]);
});

test('a node with a full disk does not wait for its backlog', async () => {
  const { cluster } = await returned();
  await cluster.stop('n3');
  const space = { warnBelowBytes: 2, warnBelowPercent: 2, rejectBelowBytes: 1, rejectBelowPercent: 1 };
  await cluster.start('n3', { ...OPTIONS, space });
  cluster.setFull('n3', true);
  await cluster.until(() => isReady(cluster, 'n3'), 'n3 is ready', 8_000);
  expect(await tailOn(cluster, 'n3')).toBeLessThan(20);
});

test('a node does not take a leader whose link opens late for no leader', async () => {
  const scene = await threeNodes();
  const { cluster } = scene;

  const catalogLeader = cluster.broker('n1').cluster().catalogLeader!;
  const [leader, absent] = ['n1', 'n2', 'n3'].filter((id) => id !== catalogLeader) as [string, string];
  await cluster.run('transferLeader', { topic: 't', partition: 0, to: leader });
  await cluster.stop(absent);
  for (let i = 0; i < 20; i++) await cluster.append(0, 100_000, leader);
  scene.bytesPerSecond.set(absent, 200_000);
  cluster.cut.add(`${leader}>${absent}`);
  await cluster.start(absent, OPTIONS);
  cluster.time.add(5_000, undefined, () => {
    cluster.cut.clear();
    cluster.connect(leader, absent);
  });
  await cluster.until(() => isReady(cluster, absent), 'the node is ready');
  expect(await tailOn(cluster, absent)).toBe(20);
});

test('a partition without a majority delays readiness by ten seconds', async () => {
  const { cluster } = await threeNodes();
  await cluster.createTopic('weak', { partitions: 3, replicas: 2 });
  await cluster.crash('n2');
  await cluster.stop('n3');
  await cluster.start('n3', OPTIONS);
  await cluster.until(() => failing(cluster, 'n3').join() === 'backlog', 'n3 serves');
  await cluster.until(() => isReady(cluster, 'n3'), 'n3 is ready', 10_100);
});

test('a node without a backlog is ready within a few round trips', async () => {
  const { cluster } = await threeNodes(8);
  await cluster.time.advance(3_000);
  await cluster.stop('n3');
  await cluster.start('n3', OPTIONS);
  await cluster.until(() => isReady(cluster, 'n3'), 'n3 is ready', 200);
});
