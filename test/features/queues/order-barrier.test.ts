/** Ordered queues with added partitions, on a real broker in memory. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import { utf8 } from '../../../src/client/index.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { exportState, importState, type StateItem } from '../../../src/tools/state/index.ts';

/** Appends jobs to partition 0, and adds partition 1. The first word of a value is its key. */
async function scene(older: readonly string[]) {
  const broker = await testBroker();
  onTestFinished(() => broker.stop());
  const client = broker.client();
  const { admin } = client;
  const orders = client.topic('orders', utf8);
  const append = (partition: number, values: readonly string[]) =>
    orders.appendBatch(values.map((value) => ({ partition, key: value.split(' ')[0]!, value })));
  await admin.createTopic({ name: 'orders' });
  await admin.ensureQueue({ topic: 'orders', name: 'ship', order: 'key' });
  if (older.length > 0) await append(0, older);
  await admin.setPartitions('orders', 2);
  return {
    client,
    admin,
    append,
    restart: () => broker.kill('n1').then(() => broker.restart()),
    /** @returns the jobs that finish. */
    async work(): Promise<readonly string[]> {
      const done: string[] = [];
      const queue = orders.queue('ship');
      const worker = queue.work((job) =>
        job.value.endsWith('sleeps') ? job.postpone({ afterMs: 1e9 }) : done.push(job.value),
      );
      await sleep(3_000);
      await worker.drain();
      return done;
    },
  };
}

test('an added partition holds back only the keys that have older jobs, also after a restart', async () => {
  const { admin, append, restart, work } = await scene(['ann sleeps', 'ann 2', 'bob 1']);
  await append(1, ['ann 3', 'bob 2']);
  expect(await work()).toEqual(['bob 1', 'bob 2']);
  await restart();
  await append(1, ['bob 3']);
  expect(await work()).toEqual(['bob 3']);
  await admin.dropJobs('orders', 'ship', { state: 'postponed' });
  expect(await work()).toEqual(['ann 2', 'ann 3']);
});

test.each([[[4]], [[4, 8]]])('a queue that is created after a growth to %j keeps the order too', async (counts) => {
  const { admin, append, restart, work } = await scene(['ann sleeps', 'bob 1']);
  await admin.deleteQueue('orders', 'ship');
  for (const count of counts) await admin.setPartitions('orders', count, { anyOrder: true });
  await append(1, ['ann 2', 'bob 2']);
  await append(3, ['ann 3', 'bob 3']);
  await restart();
  await admin.ensureQueue({ topic: 'orders', name: 'ship', order: 'key', from: 'earliest' });
  expect(await work()).toEqual(['bob 1', 'bob 2', 'bob 3']);
});

test('after a growth to a non-multiple, a new queue orders each partition separately', async () => {
  const { admin, append, work } = await scene([]);
  await admin.deleteQueue('orders', 'ship');
  await append(1, ['ann 1']);
  await admin.setPartitions('orders', 3, { anyOrder: true });
  await append(0, ['ann sleeps']);
  await admin.ensureQueue({ topic: 'orders', name: 'ship', order: 'key' });
  expect(await work()).toEqual(['ann 1']);
});

test('an older job behind thousands of others holds back its key', async () => {
  const { append, work } = await scene([...new Array<string>(6_000).fill('ann sleeps'), 'bob sleeps']);
  await append(1, ['bob 2', 'cyd 1']);
  expect(await work()).toEqual(['cyd 1']);
});

test.each(['ann 1', 'ann sleeps'])('a restart does not extend the barrier behind "%s" to newer jobs', async (older) => {
  const { admin, append, restart, work } = await scene([older]);
  await append(1, ['bob 1']);
  expect(await work()).toContain('bob 1');
  await admin.run('trim', { topic: 'orders', partition: 1, before: 1 });
  await append(0, ['bob sleeps']);
  await restart();
  await append(1, ['bob 2']);
  expect(await work()).toEqual(['bob 2']);
});

test('a queue that is exported and imported keeps its barrier', async () => {
  const { client, admin, append, work } = await scene(['ann sleeps']);
  await append(1, ['bob 1']);
  expect(await work()).toEqual(['bob 1']);
  await append(0, ['bob sleeps']);
  const items: StateItem[] = [];
  await exportState({ client, topics: ['orders'] }, async (some) => void items.push(...some));
  await admin.deleteQueue('orders', 'ship');
  const target = { client, tails: new Map([['orders', [2, 1]]]), warn: expect.unreachable };
  for (const stage of ['prepare', 'activate'] as const) await importState({ ...target, stage }, items);
  await append(1, ['ann 2', 'bob 2']);
  expect(await work()).toEqual(['bob 2']);
});

test('an imported job does not count as proof that the barrier was passed', async () => {
  const { admin, append, work } = await scene(['ann sleeps']);
  await append(1, ['bob 1', 'ann 2', 'bob 2']);
  const queue = { topic: 'orders', queue: 'ship' };
  await admin.deleteQueue('orders', 'ship');
  await admin.run('createQueue', { ...queue, order: 'key', paused: true, originalPartitions: 1 });
  await admin.run('importJobs', { ...queue, partition: 1, dispatched: [{ first: 0, last: 0 }] });
  await admin.setQueue('orders', 'ship', { paused: false });
  expect(await work()).toEqual(['bob 2']);
});

test('keys that swap partitions in a growth to a non-multiple keep their order, also after a restart', async () => {
  const { admin, append, restart, work } = await scene(['ann sleeps']);
  await append(1, ['bob sleeps']);
  await admin.setPartitions('orders', 3, { anyOrder: true });
  await append(0, ['bob 2', 'cyd 1']);
  await append(1, ['ann 2']);
  expect(await work()).toEqual(['cyd 1']);
  await admin.setPartitions('orders', 4, { anyOrder: true });
  await append(1, ['bob 3']);
  await restart();
  expect(await work()).toEqual([]);
  await admin.dropJobs('orders', 'ship', { state: 'postponed' });
  const done = await work();
  expect([done.length, done.filter((value) => value !== 'ann 2')]).toEqual([3, ['bob 2', 'bob 3']]);
});

test('a barrier that is stored late does not wait for the jobs behind a later cut', async () => {
  const { admin, append, work } = await scene(['ann 1']);
  await admin.setQueue('orders', 'ship', { paused: true });
  await append(1, ['ann 2']);
  await admin.setPartitions('orders', 3, { anyOrder: true });
  await append(0, ['ann 3']);
  await admin.setQueue('orders', 'ship', { paused: false });
  expect(await work()).toEqual(['ann 1', 'ann 2', 'ann 3']);
});

test('a queue that is exported and imported keeps its cuts', async () => {
  const { client, admin, append, work } = await scene(['ann 1']);
  await append(1, ['bob sleeps']);
  await admin.setPartitions('orders', 3, { anyOrder: true });
  await append(0, ['bob 2']);
  const items: StateItem[] = [];
  await exportState({ client, topics: ['orders'] }, async (some) => void items.push(...some));
  await admin.deleteQueue('orders', 'ship');
  const target = { client, tails: new Map([['orders', [2, 1, 0]]]), warn: expect.unreachable };
  for (const stage of ['prepare', 'activate'] as const) await importState({ ...target, stage }, items);
  expect(await work()).toEqual(['ann 1']);
});

test('a queue whose export precedes a growth to a non-multiple gets a cut at its import', async () => {
  const { client, admin, append, work } = await scene(['ann 1']);
  await append(1, ['bob sleeps']);
  const items: StateItem[] = [];
  await exportState({ client, topics: ['orders'] }, async (some) => void items.push(...some));
  await admin.deleteQueue('orders', 'ship');
  await admin.setPartitions('orders', 3, { anyOrder: true });
  const target = { client, tails: new Map([['orders', [1, 1, 0]]]), warn: expect.unreachable };
  for (const stage of ['prepare', 'activate'] as const) await importState({ ...target, stage }, items);
  await append(0, ['bob 2', 'cyd 1']);
  expect(await work()).toEqual(['ann 1', 'cyd 1']);
});
