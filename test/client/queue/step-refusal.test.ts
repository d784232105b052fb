/** Workers that lack a permission on the steps topic. */
// @module-tag slow
import { expect, onTestFinished, test } from 'vitest';
import { workerRightsOn } from '../../../bin/cli/rights.ts';
import { type QueueSpec, utf8 } from '../../../src/client/index.ts';
import type { Rights } from '../../../src/protocol/index.ts';
import { testBroker } from '../../../src/testing/index.ts';

const WORKER = workerRightsOn('orders');

async function scene(rights: Rights, settings: Partial<QueueSpec> = {}) {
  const broker = await testBroker();
  onTestFinished(() => broker.stop());
  const root = broker.client();
  const { admin } = root;
  const spec = { topic: 'orders', name: 'ship', steps: true, maxDeliveries: 2, ...settings };
  const { id } = await admin.createTopic({ name: 'orders' });
  await admin.ensureQueue(spec);
  await admin.setUser({ name: 'packer', work: ['orders'], ...rights });
  await root.topic('orders', utf8).append({ value: 'book' });
  const client = broker.client({ auth: { token: (await admin.createToken('packer')).token } });
  const later = async () => {
    await broker.advance(100_000, { stepwise: true });
    return await admin.getJob('orders', 'ship', `${id}-0-0`);
  };
  return { broker, admin, client, spec, later, queue: client.topic('orders').queue('ship') };
}

test.each([{}, { read: ['orders.steps'] }])('with %j, a job waits for the permission', async (rights) => {
  const { admin, queue, later } = await scene(rights);
  const deliveries: number[] = [];
  queue.work((job) => job.step('pack', () => deliveries.push(job.deliveries)));
  expect(await later()).toMatchObject({ state: 'postponed', error: expect.stringMatching(/`append`.*orders\.steps/) });
  await admin.setUser({ name: 'packer', ...WORKER });
  expect([(await later()).state, deliveries]).toEqual(['completed', [1]]);
  expect((await admin.run('listStreams', { topic: 'orders.steps' })).streams).toEqual([]);
});

test('retry() after a refused sleep uses no delivery either', async () => {
  const { queue, later } = await scene({});
  queue.work((job) => job.sleep('pause', 1).catch(() => job.retry()));
  expect(await later()).toMatchObject({ state: 'postponed' });
});

test('a queue whose steps are all refused needs attention', async () => {
  const { broker, admin, queue } = await scene({});
  queue.work((job) => job.step('pack', () => 1));
  await broker.advance(11 * 60_000, { stepwise: true });
  expect((await admin.overview()).problems.map(({ kind }) => kind)).toContain('queue-failing');
});

test('an at-most-once job does not start again', async () => {
  const { queue, later } = await scene({}, { maxDeliveries: 1 });
  queue.work((job) => job.step('pack', () => 1));
  expect(await later()).toMatchObject({ state: 'dead', error: expect.stringContaining('`append`') });
});

test("a refusal of the step's own request is a failure, and a worker cannot delete the steps topic", async () => {
  const { client, queue, later } = await scene(WORKER);
  queue.work((job) => job.step('pack', () => client.admin.deleteTopic('orders.steps')));
  expect(await later()).toMatchObject({ state: 'dead', error: expect.stringContaining('`manage`') });
});

test.each([false, true])('--worker covers startup, steps, waits and progress; history: %s', async (history) => {
  const { client, spec, queue, later } = await scene(WORKER, { history });
  await client.admin.ensureTopic({ name: 'orders' });
  await client.admin.ensureQueue(spec);
  queue.work(async (job) => {
    await job.waitFor('approval', { timeoutMs: 5_000 });
    job.progress(50);
    return await job.step('pack', () => 'packed');
  });
  expect(await later()).toMatchObject({ state: 'completed', ...(history && { result: 'packed', progress: 50 }) });
});
