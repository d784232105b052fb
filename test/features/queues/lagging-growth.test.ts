/** Whether a growth needs a cut depends on the catalog, which may lag on the node that is asked. */
// @module-tag slow
import { expect, test } from 'vitest';
import { THREE } from '../../broker/support/clients.ts';
import { withQueue } from './workers.ts';

test('a node that has missed a growth stores the cut for the current partition count', async () => {
  const cluster = await withQueue(1, { order: 'key' });
  const current = cluster.broker('n1').cluster().catalogLeader!;
  const lagging = THREE.find((id) => id !== current)!;
  const grow = (on: string, partitions: number): Promise<object> =>
    cluster.wait(cluster.broker(on).run('setPartitions', { topic: 'mails', partitions }));
  for (const id of THREE) cluster.cut.add(`${id}>${lagging}`).add(`${lagging}>${id}`);
  await grow(current, 2);
  cluster.cut.clear();
  await grow(lagging, 3);
  const exported = cluster.broker(current).run('exportJobs', { topic: 'mails', queue: 'send', partition: 0 });
  expect((await cluster.wait(exported)).orderCuts).toEqual([[1, 0]]);
});
