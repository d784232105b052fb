/** Whether a growth needs a cut depends on the catalog, which may lag or change during the request. */
// @module-tag slow
import { afterEach, expect, test, vi } from 'vitest';
import { Topics } from '../../../src/broker/topics/topics.ts';
import { THREE } from '../../broker/support/clients.ts';
import { withQueue } from './workers.ts';

afterEach(() => vi.restoreAllMocks());

const topic = 'mails';
const QUEUE = { topic, queue: 'send' };

/** An ordered queue with one job, in a topic with two partitions. */
async function scene() {
  const cluster = await withQueue(1, { order: 'key' });
  const leader = cluster.broker('n1').cluster().catalogLeader!;
  const follower = THREE.find((id) => id !== leader)!;
  const api = cluster.broker(leader);
  const run = (name: string, fields: Record<string, unknown>) => cluster.wait(api.run(name, fields));
  await run('setPartitions', { topic, partitions: 2 });
  return {
    cluster,
    follower,
    run,
    cuts: async () => (await cluster.wait(api.run('exportJobs', { ...QUEUE, partition: 0 }))).orderCuts,
    /** Prepares a growth on a follower, and sends its command only after other changes. */
    async growAround(partitions: number, meanwhile: () => Promise<unknown>): Promise<object> {
      const held: (() => void)[] = [];
      const { change } = Topics.prototype;
      vi.spyOn(Topics.prototype, 'change').mockImplementation(async function (this: Topics, ...request) {
        if (request[0].kind === 'set-partitions' && held.length === 0) await new Promise<void>((go) => held.push(go));
        return await change.apply(this, request);
      });
      const grown = cluster.broker(follower).run('setPartitions', { topic, partitions, anyOrder: true });
      await cluster.time.advance(500);
      await meanwhile();
      held[0]!();
      return await cluster.wait(grown);
    },
  };
}

test('a node that has missed a growth stores the cut for the current partition count', async () => {
  const { cluster, follower, run, cuts } = await scene();
  for (const id of THREE) cluster.cut.add(`${id}>${follower}`).add(`${follower}>${id}`);
  await run('setPartitions', { topic, partitions: 4 });
  cluster.cut.clear();
  await cluster.wait(cluster.broker(follower).run('setPartitions', { topic, partitions: 6, anyOrder: true }));
  expect(await cuts()).toEqual([[1, 0, 0, 0]]);
});

test('a growth that another one overtakes stores the cut for the new count', async () => {
  const { run, cuts, growAround } = await scene();
  await growAround(6, () => run('setPartitions', { topic, partitions: 4 }));
  expect(await cuts()).toEqual([[1, 0, 0, 0]]);
});

test('a growth stores a cut for a first queue that its node did not know', async () => {
  const { run, cuts, growAround } = await scene();
  await run('deleteQueue', QUEUE);
  await growAround(3, () => run('createQueue', { ...QUEUE, order: 'key' }));
  expect(await cuts()).toEqual([[1, 0]]);
});

test('a growth starts over if the topic is recreated after its cuts were stored', async () => {
  const { run, cuts, growAround } = await scene();
  await growAround(3, async () => {
    await run('deleteTopic', { topic });
    await run('createTopic', { name: topic, partitions: 2 });
    await run('createQueue', { ...QUEUE, order: 'key' });
  });
  expect(await cuts()).toEqual([[0, 0]]);
});
