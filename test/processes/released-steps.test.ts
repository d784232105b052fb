/** Steps and answers beside nodes and workers of 0.3.0. */
import { expect, test } from 'vitest';
import { type Client, connect, type Job, type JobInfo, utf8 } from '../../src/client/index.ts';
import { eventually } from '../support/eventually.ts';
import { hasReleased, Released } from '../support/released.ts';
import { TestCluster } from './support/test-cluster.ts';
import { makeLeader } from './support/under-leader.ts';

async function postponed({ admin }: Client): Promise<JobInfo[]> {
  const jobs: JobInfo[] = [];
  for await (const job of admin.listJobs('orders', 'ship', { state: 'postponed' })) jobs.push(job);
  return jobs;
}

test.runIf(hasReleased)('jobs wait and continue through a node of 0.3.0, and with a worker of 0.3.0', async () => {
  await using cluster = await TestCluster.create({ isNear: true, released: { n3: '0.3.0' } });
  await using client = await connect(cluster.node('n3').address, { discover: false });
  await client.admin.ensureTopic({ name: 'orders', partitions: 3 });
  await client.admin.ensureQueue({ topic: 'orders', name: 'ship', steps: true });
  const orders = client.topic('orders', utf8);
  for (const [partition, node] of ['n1', 'n2', 'n3'].entries()) {
    await makeLeader(client, 'orders', partition, node);
    await orders.append({ value: 'book', partition });
  }
  const results = new Map<string, unknown>();
  const handler = async (job: Job<string, string>): Promise<void> => {
    const result = await job.step('quote', () => [Buffer.from('hi'), new Map([['a', 1]])]);
    await job.waitFor('approval');
    results.set(job.id, result);
  };
  const worker = orders.queue('ship').work(handler);
  await eventually(async () => (await postponed(client)).length === 3, { what: 'all jobs wait' });
  await worker.drain();
  const jobs = await postponed(client);
  // Below feature level 10 they keep their hourly run.
  expect(jobs.map(({ dueMs }) => typeof dueMs)).toEqual(['number', 'number', 'number']);

  const released = await (await Released.build('0.3.0')).client();
  await using old = await released.connect(cluster.servers.split(','));
  old.topic('orders', released.utf8).queue('ship').work(handler);
  for (const { job } of jobs) await orders.queue('ship').answer(job, 'approval', true);
  await eventually(() => results.size === 3, { what: 'all jobs continue' });
  expect([...results.values()]).toStrictEqual(jobs.map(() => [Uint8Array.of(104, 105), {}]));
});

test.runIf(hasReleased)('sleeps and timeouts work on a node of 0.3.0, which refuses a late answer', async () => {
  await using cluster = await TestCluster.create({ nodes: 1, released: { n1: '0.3.0' } });
  await using client = await connect(cluster.node('n1').address);
  await client.admin.ensureTopic({ name: 'orders' });
  await client.admin.ensureQueue({ topic: 'orders', name: 'ship', steps: true });
  const orders = client.topic('orders', utf8);
  await orders.append({ value: 'book' });
  const results = new Set<unknown>();
  const queue = orders.queue('ship');
  queue.work(async (job) => {
    await job.sleep('pause', 100);
    results.add(await job.waitFor('approval', { timeoutMs: 100 }));
    results.add(await job.waitFor('end'));
  });
  const isAtEnd = ({ error }: JobInfo): boolean => error === 'waits for "end"';
  const { job } = await eventually(async () => (await postponed(client)).find(isAtEnd), { what: 'the last wait' });
  await expect(queue.answer(job, 'approval', true)).rejects.toMatchObject({ code: 'VERSION_CONFLICT' });
  await queue.answer(job, 'end', 'done');
  await eventually(() => results.has('done'), { what: 'the job continues' });
  expect([...results]).toEqual([undefined, 'done']);
});
