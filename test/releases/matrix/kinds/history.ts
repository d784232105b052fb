/** The result of a completed job, and the outcome of a dropped job. */
import { expect } from 'vitest';
import { utf8 } from '../../../../src/client/index.ts';
import { createTopic } from '../create-topic.ts';
import { finishJobs, QUEUE, queueOf, workOn } from '../jobs.ts';
import type { Kind } from '../kind.ts';

export const history: Kind = {
  title: 'job history',
  since: '0.5.0',
  copiedSince: '0.5.0',
  async store({ client: old, name }) {
    const topic = name('history');
    const enqueue = async (value: string): Promise<string> => (await old.topic(topic, utf8).enqueue({ value })).id;
    await createTopic(old, { name: topic });
    await old.admin.ensureQueue({ topic, name: QUEUE, history: true, deadLetters: false });
    const completed = await enqueue('completed');
    await workOn(old, topic, 1, () => ({ by: 'the release' }));
    const dropped = await enqueue('dropped');
    expect(await old.admin.dropJobs(topic, QUEUE, { job: dropped })).toBe(1);
    const waiting = await enqueue('waiting');

    return async ({ client }) => {
      expect(await finishJobs(client, topic, () => ({ by: 'today' }))).toMatchObject([{ id: waiting }]);
      expect(await queueOf(client, topic).result(completed)).toEqual({ by: 'the release' });
      expect(await queueOf(client, topic).result(waiting)).toEqual({ by: 'today' });
      expect(await client.admin.getJob(topic, QUEUE, dropped)).toMatchObject({ state: 'dropped' });
    };
  },
};
