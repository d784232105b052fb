/** Zones, balancing and removals while the cluster still has a node of 0.3.0. */
import { expect, test } from 'vitest';
import { connect, utf8 } from '../../src/client/index.ts';
import { eventually } from '../support/eventually.ts';
import { hasReleased } from '../support/released.ts';
import { TestCluster } from './support/test-cluster.ts';

test.runIf(hasReleased)('a node of 0.3.0 holds back balancing, is removed the old way, and then it works', async () => {
  await using cluster = await TestCluster.create({ isNear: true, nodes: 4, released: { n3: '0.3.0' } });
  const { address } = cluster.node('n1');
  await using client = await connect(address, { discover: false });
  const send = async (method: string, path: string): Promise<Record<string, unknown>> =>
    (await fetch(`http://${address}/v1/cluster${path}`, { method })).json();
  const replicasOn = async (node: string): Promise<string[][]> => {
    await using other = await connect(cluster.node(node).address, { discover: false });
    return (await other.admin.describeTopic('orders')).partitions.map(({ replicas }) => [...replicas]);
  };
  await client.admin.ensureTopic({ name: 'orders', partitions: 4, replicas: 3 });
  const orders = client.topic('orders', utf8);
  for (const partition of [0, 1, 2, 3]) await orders.append({ value: `to ${partition}`, partition });
  const refusal = { code: 'UNSUPPORTED', detail: expect.stringContaining('n3') };
  expect(await send('GET', '/balance/plan')).toMatchObject(refusal);
  expect(await send('POST', '/balance')).toMatchObject(refusal);
  expect(await send('POST', '/nodes/n2/empty')).toMatchObject(refusal);
  expect(await send('DELETE', '/balance')).toMatchObject({ canceled: 0 });
  expect(await send('GET', '/balance')).toMatchObject({ isDone: true });

  // A removal is refused while a partition is electing a leader, or while a stalled node counts as down.
  const remove = async (id: string): Promise<void> => {
    const attempt = () =>
      client.admin.removeNode(id).then(
        () => 'accepted',
        (error) => error.code !== 'NODE_DOWN' && error,
      );
    expect(await eventually(attempt, { what: `the removal of ${id}` })).toBe('accepted');
  };
  // Nodes of both versions lead moves, and compute the same targets.
  await remove('n4');
  const hasLeft = (id: string) => async () => !(await client.admin.cluster()).nodes.some((node) => node.id === id);
  await eventually(hasLeft('n4'), { what: 'n4 to leave' });
  await eventually(async () => `${await replicasOn('n3')}` === `${await replicasOn('n1')}`, { what: 'equal catalogs' });
  await remove('n3');
  await eventually(hasLeft('n3'), { what: 'n3 to leave' });
  expect(await send('GET', '')).toMatchObject({ featureLevel: 9 });

  expect(await send('POST', '/balance')).toMatchObject({ isRunning: true });
  await eventually(async () => (await send('GET', '/balance')).isDone === true, { what: 'the run to end' });
  expect(await send('GET', '/balance')).toMatchObject({ nodes: [{ leaders: 2 }, { leaders: 2 }] });
  for (const partition of [0, 1, 2, 3]) {
    const { records } = await orders.read({ partition, level: 'linearizable' });
    expect(records.map(({ value }) => value)).toEqual([`to ${partition}`]);
  }
});
