/** How idle workers share a burst of jobs, also while they are between two long polls. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { distantClient, listeningBroker } from '../../client/support/distant.ts';

const jobs = (length: number): { value: number }[] => Array.from({ length }, (_, value) => ({ value }));

test.for([[18], [1, 17], [2, 16], [3, 15]].map((parts) => ({ parts })))(
  'three workers share a burst that arrives as $parts',
  async ({ parts }) => {
    const broker = await listeningBroker();
    const near = await broker.client().queue<number>('mails');
    const started = [0, 0, 0];
    for (const at of started.keys()) {
      const handle = async (): Promise<void> => {
        started[at]! += 1;
        await sleep(1_000);
      };
      (await distantClient(broker, 20).client.queue('mails')).work(handle, { concurrency: 20 });
    }
    await sleep(1_000);
    for (const length of parts) await near.enqueue(jobs(length));
    await sleep(100);
    expect(started).toEqual([6, 6, 6]);
  },
);

/** A long poll for `max` jobs has just got one. `take()` counts the jobs of another worker's request. */
async function afterPoll(max: number) {
  const queue = await (await listeningBroker()).client().queue<number>('mails');
  const [first, second] = [queue.leases(), queue.leases()];
  const poll = first.take({ max, waitMs: 1_000 });
  await sleep(100);
  await queue.enqueue(jobs(1));
  const [job] = await poll;
  return { queue, first, job: job!, take: async () => (await second.take({ max: 20 })).length };
}

test('no job is reserved for a worker that does not return, and it soon stops counting', async () => {
  const { queue, take } = await afterPoll(20);
  await queue.enqueue(jobs(4));
  expect([await take(), await take(), await take()]).toEqual([2, 1, 1]);
  await sleep(250);
  await queue.enqueue(jobs(4));
  expect(await take()).toBe(4);
});

test('a backlog fills every request', async () => {
  const { queue, take } = await afterPoll(20);
  await queue.enqueue(jobs(100));
  expect([await take(), await take(), await take()]).toEqual([20, 20, 20]);
});

test('a worker without a free handler gets no share', async () => {
  const { queue, take } = await afterPoll(1);
  await queue.enqueue(jobs(18));
  expect(await take()).toBe(18);
});

test('a worker that has left gets no share', async () => {
  const { queue, first, job, take } = await afterPoll(20);
  await first.settle(job, { how: 'ack' });
  await first.close();
  await queue.enqueue(jobs(18));
  expect(await take()).toBe(18);
});
