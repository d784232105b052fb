/** What `logdrive_raft_leader_changes_total` counts. */
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, expect, test } from 'vitest';
import { closeAll } from '../server/support/closing.ts';
import { metricOf, openCluster } from '../server/support/real-node.ts';

afterEach(closeAll);

test('the first leader of a partition is no change, and its successor is one on each replica', {
  tags: 'slow',
}, async () => {
  const nodes = await openCluster(3);
  const broker = nodes[0]!.broker!;
  const changes = (): Promise<number[]> =>
    Promise.all(nodes.map((node) => metricOf(node, 'logdrive_raft_leader_changes_total')));
  await sleep(10_000);
  const before = await changes();
  await broker.run('createTopic', { name: 'orders', partitions: 12 });
  await broker.run('createQueue', { topic: 'orders', queue: 'ship', history: true });
  await sleep(60_000);
  expect(await changes()).toEqual(before);

  const { partitions } = await broker.run('describeTopic', { topic: 'orders' });
  const to = nodes.find(({ nodeId }) => nodeId !== partitions[0]!.leader)!.nodeId;
  await broker.run('transferLeader', { topic: 'orders', partition: 0, to });
  await sleep(1_000);
  expect(await changes()).toEqual(before.map((count) => count + 1));
});
