/** A redriven job that has completed, and a redriven job that still waits. */
import { expect } from 'vitest';
import { createTopic } from '../create-topic.ts';
import { finishJobs, QUEUE, workOn } from '../jobs.ts';
import type { Kind } from '../kind.ts';
import { arrived, write } from '../records.ts';

export const redrivenJobs: Kind = {
  title: 'redriven jobs',
  since: '0.2.0',
  copiedSince: '0.4.0',
  async store({ client: old, name }) {
    const topic = name('redriven');
    const rejectAndRedrive = async (value: string, letters: number): Promise<string> => {
      await write(old, topic, [value]);
      const [job] = await workOn(old, topic, 1, (job) => job.reject('the service is down'));
      await arrived(old, `${topic}.dead`, letters);
      expect(await old.admin.redriveQueue(topic, QUEUE)).toBe(1);
      return job!.id;
    };
    await createTopic(old, { name: topic });
    await old.admin.ensureQueue({ topic, name: QUEUE });
    await rejectAndRedrive('completed', 1);
    await workOn(old, topic, 1);
    const id = await rejectAndRedrive('waiting', 2);

    return async ({ client }) => {
      expect(await finishJobs(client, topic)).toMatchObject([{ id, value: 'waiting' }]);
      expect(await client.admin.redriveQueue(topic, QUEUE)).toBe(0);
    };
  },
};
