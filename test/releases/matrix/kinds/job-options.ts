/** Names, priorities, delays and retries of jobs, and a job that its queue carries past retention. */
import { expect } from 'vitest';
import { utf8 } from '../../../../src/client/index.ts';
import { createTopic } from '../create-topic.ts';
import { finishJobs, idsIn, QUEUE, QUIET, workOn, workUntil } from '../jobs.ts';
import { type Kind, WEEK_MS } from '../kind.ts';
import { numbered, until, write } from '../records.ts';

const RECEIPT = { key: 'ann', name: 'receipt', value: 'thanks', keepNameMs: WEEK_MS };
const REMINDER = { key: 'bob', name: 'reminder', value: 'pay', afterMs: WEEK_MS, maxDeliveries: 1 };
const FILLERS = numbered(20, 'filler '.repeat(2_000));

export const jobOptions: Kind = {
  title: 'job options',
  since: '0.6.0',
  copiedSince: '0.6.0',
  async store({ client: old, name }) {
    const topic = name('options');
    await createTopic(old, { name: topic });
    await old.admin.ensureQueue({ topic, name: QUEUE });
    const before = old.topic(topic, utf8);
    const receipt = await before.enqueue(RECEIPT);
    const reminder = await before.enqueue(REMINDER);
    await write(old, topic, FILLERS);
    await workOn(old, topic, 1 + FILLERS.length);
    // The size limit removes the record of the reminder, so its queue has to carry it.
    await old.admin.setRetention(topic, { maxBytes: 100_000 });
    await until(`the trim of ${topic}`, async () => (await before.tail(0)).earliest > 1);
    await before.enqueue([{ value: 'bulk' }, { value: 'urgent', priority: 2 }]);

    return async ({ client }) => {
      const mails = client.topic(topic, utf8);
      expect(await mails.enqueue(RECEIPT)).toEqual({ id: receipt.id, isNew: false });
      expect(await mails.enqueue(REMINDER)).toEqual({ id: reminder.id, isNew: false });
      const waiting = await workUntil(client, topic, ({ length }) => length >= 2, undefined, { concurrency: 1 });
      expect(waiting.map(({ value }) => value)).toEqual(['urgent', 'bulk']);
      expect(await idsIn(client, topic, 'postponed')).toEqual([reminder.id]);
      await client.admin.runJob(topic, QUEUE, reminder.id);
      const failed = await finishJobs(client, topic, () => Promise.reject(new Error('no address')), QUIET);
      expect(failed).toMatchObject([{ key: 'bob', name: 'reminder', value: 'pay' }]);
      expect(await idsIn(client, topic, 'dead')).toEqual([reminder.id]);
    };
  },
};
