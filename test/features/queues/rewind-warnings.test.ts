/** A node warns of a new queue with `from: 'earliest'` only if its jobs will not run as they did the first time. */
// @module-tag slow
import { expect, test } from 'vitest';
import { startNode } from '../../server/kafka/support/connect.ts';
import { eventually } from '../../support/eventually.ts';

test.each([true, false])('a recreated queue skips stored steps (its job has a step: %s)', async (hasStep) => {
  const { client, log } = await startNode();
  const queue = await client.queue<string>('syncs');
  const worker = queue.work(async (job) => {
    if (hasStep) await job.step('charge', () => 1);
  });
  await queue.enqueue({ value: 'a' });
  await eventually(async () => (await queue.counts()).completed === 1, { what: 'the job' });
  await worker.drain();
  await client.admin.deleteQueue('syncs', 'syncs');
  await client.admin.ensureQueue({ topic: 'syncs', name: 'other', from: 'earliest' });
  expect(log()).not.toContain('skip the steps');
  await client.admin.ensureQueue({ topic: 'syncs', name: 'syncs', from: 'earliest' });
  expect(log().match(/"queue":"syncs".*skip the steps/g) ?? []).toHaveLength(hasStep ? 1 : 0);
});

test('added partitions have moved the names of earlier jobs', async () => {
  const { client, log } = await startNode();
  const queue = await client.queue<string>('syncs');
  const worker = queue.work(() => undefined);
  await queue.enqueue({ value: 'a', name: 'index' });
  await eventually(async () => (await queue.counts()).completed === 1, { what: 'the job' });
  await worker.drain();
  await client.admin.ensureQueue({ topic: 'syncs', name: 'before', from: 'earliest' });
  await client.admin.deleteQueue('syncs', 'before');
  await client.admin.setPartitions('syncs', 2);
  expect(log()).not.toContain('without their names');
  await client.admin.ensureQueue({ topic: 'syncs', name: 'after', from: 'earliest' });
  expect(log()).toMatch(/"queue":"after".*without their names/);
});
