/** A job that a worker is running when the nodes are killed, between two completed jobs. */
import { expect } from 'vitest';
import type { Job } from '../../../../src/client/index.ts';
import { createTopic } from '../create-topic.ts';
import { finishJobs, QUEUE, queueOf } from '../jobs.ts';
import type { Kind } from '../kind.ts';
import { until, write } from '../records.ts';

export const leasedJobs: Kind = {
  title: 'leased jobs',
  since: '0.2.0',
  copiedSince: '0.4.0',
  async store({ client: old, connect, killed, name }) {
    const topic = name('leased');
    await createTopic(old, { name: topic });
    await old.admin.ensureQueue({ topic, name: QUEUE, holdMs: 3_000, backoffMs: [1], deadLetters: false });
    await write(old, topic, ['first', 'running', 'last']);
    const acknowledged = new Set<string>();
    let running: Job<string, string> | undefined;
    queueOf(await connect(), topic).work(async (job) => {
      if (job.value === 'running') {
        running = job;
        return await killed;
      }
      await job.ack();
      acknowledged.add(job.value);
    });
    const { id } = await until(`the jobs of ${topic}`, () => acknowledged.size === 2 && running);

    return async ({ client, isCopy }) => {
      const jobs = await finishJobs(client, topic);
      expect(jobs.map((job) => [job.id, job.value])).toEqual([[id, 'running']]);
      if (!isCopy) expect(jobs[0]!.grant).toBeGreaterThan(running!.grant);
    };
  },
};
