/** The state of a cluster as one of its nodes describes it, on simulated nodes. */
import { afterEach, expect, test } from 'vitest';
import type { Overview } from '../../src/protocol/index.ts';
import { append, started, THREE } from '../broker/support/clients.ts';
import { crashAll } from '../broker/support/endings.ts';
import type { SimCluster } from '../broker/support/sim-cluster.ts';

afterEach(crashAll);

const overviewOf = (cluster: SimCluster, on = 'n1'): Promise<Overview> =>
  cluster.wait(cluster.broker(on).run('overview', {}));

test('a healthy cluster has no problems, and each node reports', async () => {
  const cluster = await started(THREE);
  await cluster.createTopic('orders', { partitions: 3, replicas: 3 });
  for (const on of THREE) {
    const { problems, nodes, topics } = await overviewOf(cluster, on);
    expect(problems).toEqual([]);
    expect(nodes.map(({ node, missing }) => [node, missing])).toEqual(THREE.map((node) => [node, undefined]));
    expect(nodes.every(({ checks }) => checks.length > 0 && checks.every(({ isOk }) => isOk))).toBe(true);
    expect(topics.map(({ topic }) => topic)).toEqual(['orders']);
  }
});

test('reports which node is down, and what is unavailable without a majority', async () => {
  const cluster = await started(THREE);
  await cluster.createTopic('orders', { partitions: 3, replicas: 3 });
  cluster.kill('n3');
  await cluster.until(
    () =>
      cluster
        .broker('n1')
        .cluster()
        .nodes.some(({ isUp }) => !isUp),
    'n1 to notice',
  );
  const kinds = async (): Promise<string[]> => (await overviewOf(cluster)).problems.map(({ kind }) => kind);
  await cluster.time.advance(5_000);
  expect(await kinds()).toEqual(['node-down']);
  cluster.kill('n2');
  await cluster.time.advance(5_000);
  expect(await kinds()).toEqual(expect.arrayContaining(['node-down', 'no-leader', 'no-majority']));
});

test('names a group that is far behind, the furthest of each topic', { tags: 'slow' }, async () => {
  const cluster = await started(THREE);
  await cluster.createTopic('orders', { partitions: 1, replicas: 3 });
  const broker = cluster.broker('n2');
  const values = Array.from({ length: 1_000 }, (_, at) => `${at}`);
  for (let at = 0; at < 10; at++) await cluster.wait(append(cluster, 'orders', values));
  for (const [group, next] of [
    ['mails', 9_000],
    ['billing', 0],
  ] as const) {
    await cluster.wait(broker.run('savePositions', { group, positions: [{ topic: 'orders', partition: 0, next }] }));
  }
  const { problems, topics } = await overviewOf(cluster);
  expect(problems).toEqual([
    {
      severity: 'warning',
      kind: 'lag',
      text: 'Group billing is 10,000 records behind on orders.',
      topic: 'orders',
      group: 'billing',
    },
  ]);
  expect(topics[0]!.furthest).toEqual({ group: 'billing', records: 10_000 });
});

test('a busy topic among many has the sizes and lags that all nodes know', { tags: 'slow' }, async () => {
  const cluster = await started(THREE);
  const idle = Array.from({ length: 101 }, (_, at) => `idle-${at}`);
  await Promise.all(idle.map((topic) => cluster.createTopic(topic, { replicas: 3 })));
  for (const topic of idle) await cluster.wait(append(cluster, topic, ['x'.repeat(1_000)]));
  await cluster.createTopic('busy', { replicas: 3 });
  const nodes = THREE.map((id) => cluster.node(id).broker!);
  for (const node of nodes) node.measureTopics(10);
  await cluster.wait(append(cluster, 'busy', ['x']));
  for (const node of nodes) node.measureTopics(10);
  const position = { topic: 'busy', partition: 0, next: 0 };
  await cluster.wait(cluster.broker('n1').run('savePositions', { group: 'mails', positions: [position] }));
  const uses = (await Promise.all(nodes.map((node) => cluster.wait(node.topicUses())))).flat();
  const storedBytes = uses.filter(({ topic }) => topic === 'busy').reduce((sum, use) => sum + use.storedBytes, 0);
  const { topics } = await overviewOf(cluster, 'n2');
  expect(topics[0]).toMatchObject({ topic: 'busy', storedBytes, furthest: { group: 'mails', records: 1 } });
});
