/** Two jobs of one name or key do not overlap after a replacement or a growth, on a real broker in memory. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, onTestFinished, test } from 'vitest';
import { type QueueOptions, Reject } from '../../../src/client/index.ts';
import { testBroker } from '../../../src/testing/index.ts';

async function scene(options: QueueOptions = {}) {
  const broker = await testBroker();
  onTestFinished(() => broker.stop());
  const client = broker.client();
  return { broker, client, admin: client.admin, queue: await client.queue<string>('syncs', options) };
}

describe.each<QueueOptions>([{}, { share: 'key' }, { perKey: 3 }, { order: 'key' }])('with %j', (options) => {
  test.each([{}, { key: 'k' }, { key: 'k', afterMs: 200 }, { priority: 3 }])(
    'a successor with %j waits for the replaced job, also under a new leader',
    async (own) => {
      const { broker, queue } = await scene(options);
      const events: string[] = [];
      queue.work(async ({ value }) => {
        events.push(value);
        if (value !== 'first') return;
        await sleep(15_000);
        events.push('first ends');
      });
      for (const value of ['first', 'second', 'third']) {
        await queue.enqueue({ value, name: 'index', replace: true, ...own });
        await sleep(1_000);
      }
      await queue.enqueue({ value: 'other', name: 'other' });
      await sleep(1_000);
      const blockedBy = options.order !== undefined && 'key' in own ? 'order' : 'name';
      expect(await queue.getJob({ name: 'index', ...('key' in own && { key: 'k' }) })).toMatchObject({
        waitsFor: { blockedBy },
      });
      if ('afterMs' in own) await broker.kill('n1').then(() => broker.restart());
      await sleep(15_000);
      expect(events).toEqual(['first', 'other', 'first ends', 'third']);
    },
  );
});

test('a successor starts when the lease of the replaced job expires', async () => {
  const { queue } = await scene({ holdMs: 5_000 });
  const leases = queue.leases();
  await queue.enqueue({ value: 'first', name: 'index' });
  expect(await leases.take()).toHaveLength(1);
  await queue.enqueue({ value: 'second', name: 'index', replace: true });
  const ran: string[] = [];
  queue.work(({ value }) => ran.push(value));
  await sleep(2_000);
  expect(ran).toEqual([]);
  await sleep(60_000);
  expect(ran).toEqual(['second']);
});

describe('a growth', () => {
  const refusal = (text: string): object => ({ code: 'INVALID', message: expect.stringContaining(text) });
  const jobs = Array.from({ length: 12 }, (_, at) => ({ name: `customer ${at}`, value: 'sync' }));

  test.each<QueueOptions>([{ perKey: 1 }, { ratePerKey: 5 }, { ratePerKey: 5, order: 'key' }])(
    'is refused with %j',
    async (options) => {
      const { admin, queue } = await scene({ partitions: 2, ...options });
      await expect(admin.setPartitions('syncs', 4)).rejects.toMatchObject(refusal('limits each key'));
      await admin.setPartitions('syncs', 2);
      await queue.set({ perKey: null, ratePerKey: null });
      await admin.setPartitions('syncs', 4);
    },
  );

  test('is refused until the dead jobs with names have ended', async () => {
    const { broker, admin, queue } = await scene({ partitions: 2 });
    const worker = queue.work(() => Promise.reject(new Reject('down')), { onFailed: () => undefined });
    await queue.enqueue([...jobs, { value: 'without a name', priority: 1 }]);
    await broker.idle();
    await worker.drain();
    await expect(admin.setPartitions('syncs', 4)).rejects.toMatchObject(refusal('dead jobs with names'));
    await queue.redrive({ job: (await queue.getJob({ name: jobs[0]!.name })).job });
    expect(await queue.enqueue(jobs[0]!)).toMatchObject({ isNew: false });
    for (const { name } of jobs) await queue.dropJobs({ name });
    await admin.setPartitions('syncs', 4);
    expect(await queue.counts()).toMatchObject({ dead: 1 });
  });

  test('keeps a new queue from running the earlier named jobs by default', async () => {
    const { broker, admin, queue } = await scene({ partitions: 2 });
    queue.work(() => undefined);
    await queue.enqueue(jobs);
    await broker.idle();
    await admin.setPartitions('syncs', 4);
    const audit = { topic: 'syncs', name: 'audit' };
    await expect(admin.ensureQueue(audit)).rejects.toMatchObject(refusal('without their names'));
    await admin.ensureQueue({ ...audit, from: 'latest' });
  });
});
