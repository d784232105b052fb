/** The jobs of a demoted topic stay as they are, because another cluster takes them over. */
// @module-tag slow
import { afterEach, expect, test } from 'vitest';
import { append, THREE } from '../../broker/support/clients.ts';
import { endLater, killAll } from '../../broker/support/endings.ts';
import { SimCluster } from '../../broker/support/sim-cluster.ts';

afterEach(killAll);

const MAILS = { topic: 'orders', queue: 'mails' };
const TAKE = {
  topic: { name: 'orders' },
  partition: 0,
  queue: 'mails',
  worker: 'a'.repeat(32),
  held: [],
  settle: [],
  recordsMax: 1,
  bytesMax: 1_000,
  waitMs: 0,
  isLeaving: false,
};

/** A queue with one waiting job. */
async function scene(settings = {}) {
  const cluster = new SimCluster(THREE);
  endLater(cluster);
  await cluster.startAll();
  await cluster.ready();
  const api = cluster.broker('n1');
  const run = (name: string, fields: object) => cluster.wait(api.run(name, { ...fields }));
  const { id: topicId } = await cluster.wait(api.run('createTopic', { name: 'orders' }));
  await run('createQueue', { ...MAILS, ...settings });
  await cluster.wait(append(cluster, 'orders', ['a']));
  const demote = () => run('setDemotion', { topic: 'orders', topicId, epoch: 1, reason: 'switch', clusterId: 'us' });
  const reinstate = () => run('setDemotion', { topic: 'orders', topicId, epoch: 2 });
  return { cluster, api, run, demote, reinstate };
}

test('a long poll from before the demotion gets no job that comes due after it', async () => {
  const { cluster, api, demote, reinstate } = await scene();
  const { first, last, grant } = (await cluster.wait(api.take(TAKE))).taken[0]!;
  await cluster.wait(
    api.take({ ...TAKE, recordsMax: 0, settle: [{ first, last, grant, how: 'return', delayMs: 1_000 }] }),
  );
  const poll = api.take({ ...TAKE, waitMs: 2_000 });
  await cluster.time.advance(50);
  await demote();
  expect((await cluster.wait(poll)).taken).toEqual([]);
  await reinstate();
  expect((await cluster.wait(api.take(TAKE))).taken).toMatchObject([{ first, last }]);
});

test('jobs can be neither dropped nor redriven until the topic is reinstated', async () => {
  const { run, demote, reinstate } = await scene();
  const drop = () => run('dropJobs', { ...MAILS, state: 'waiting' });
  await demote();
  await expect(drop()).rejects.toMatchObject({ code: 'FORBIDDEN', outcome: 'none' });
  await expect(run('redriveQueue', MAILS)).rejects.toMatchObject({ code: 'FORBIDDEN', outcome: 'none' });
  await reinstate();
  expect(await drop()).toMatchObject({ records: 1 });
});

test('a queue expires only a whole period after the topic is reinstated', async () => {
  const { cluster, run, demote, reinstate } = await scene({ expiresAfterMs: 3_000 });
  await demote();
  await cluster.time.advance(5_000);
  await reinstate();
  await cluster.time.advance(2_000);
  expect(await run('listQueues', { topic: 'orders' })).toMatchObject({ queues: [expect.anything()] });
  await cluster.time.advance(3_000);
  expect(await run('listQueues', { topic: 'orders' })).toMatchObject({ queues: [] });
});
