/** A changed delay, and the end of a deleted queue. */
import { expect } from 'vitest';
import { utf8 } from '../../../../src/client/index.ts';
import { createTopic } from '../create-topic.ts';
import { finishJobs, idsIn, QUEUE, sortedValues, workOn } from '../jobs.ts';
import { type Kind, WEEK_MS } from '../kind.ts';
import { until, write } from '../records.ts';

export const changedDelays: Kind = {
  title: 'changed delays',
  since: '0.12.0',
  copiedSince: '0.12.0',
  async store({ client: old, name }) {
    const topic = name('rescheduled');
    await createTopic(old, { name: topic });
    await old.admin.ensureQueue({ topic, name: QUEUE, deadLetters: false });
    const { id } = await old.topic(topic, utf8).enqueue({ value: 'remind', afterMs: WEEK_MS });
    await until(`the delayed job of ${topic}`, async () => (await idsIn(old, topic, 'postponed')).includes(id));
    await old.admin.run('delayJob', { topic, queue: QUEUE, job: id, afterMs: 2 * WEEK_MS });
    const { dueMs } = await old.admin.getJob(topic, QUEUE, id);
    expect(dueMs).toBeGreaterThan(Date.now() + WEEK_MS);

    return async ({ client }) =>
      expect(await client.admin.getJob(topic, QUEUE, id)).toMatchObject({ state: 'postponed', dueMs });
  },
};

export const deletedQueues: Kind = {
  title: 'deleted queues',
  since: '0.12.0',
  copiedSince: '0.12.0',
  async store({ client: old, name }) {
    const topic = name('recreated');
    await createTopic(old, { name: topic });
    // Copies carry the ends only if the topic has a queue.
    for (const queue of [QUEUE, 'other']) await old.admin.ensureQueue({ topic, name: queue, deadLetters: false });
    await write(old, topic, ['completed']);
    await workOn(old, topic, 1);
    await old.admin.deleteQueue(topic, QUEUE);
    await write(old, topic, ['new']);

    return async ({ client }) => {
      await client.admin.ensureQueue({ topic, name: QUEUE, deadLetters: false });
      expect(sortedValues(await finishJobs(client, topic))).toEqual(['new']);
    };
  },
};
