/** Named and delayed jobs on a topic with streams, which releases up to 0.11.0 store as marked records. */
import { expect } from 'vitest';
import { utf8 } from '../../../../src/client/index.ts';
import { createTopic } from '../create-topic.ts';
import { finishJobs, idsIn, QUEUE, sortedValues, workOn } from '../jobs.ts';
import { type Kind, WEEK_MS } from '../kind.ts';
import { recordsOf, until } from '../records.ts';

export const markedJobs: Kind = {
  title: 'marked jobs',
  since: '0.5.0',
  before: '0.12.0',
  copiedSince: '0.5.0',
  async store({ client: old, name }) {
    const topic = name('marked');
    await createTopic(old, { name: topic, streams: true });
    await old.admin.ensureQueue({ topic, name: QUEUE, deadLetters: false });
    const before = old.topic(topic, utf8);
    await before.enqueue({ name: 'completed', value: 'completed' });
    await workOn(old, topic, 1);
    await before.enqueue({ name: 'waiting', value: 'replaced' });
    const waiting = await before.enqueue({ name: 'waiting', value: 'waiting' }, { replace: true });
    const delayed = await before.enqueue({ name: 'delayed', value: 'delayed' }, { afterMs: WEEK_MS });
    await before.enqueue({ name: 'moved', value: 'replaced today' }, { afterMs: WEEK_MS });
    await before.enqueue({ name: 'canceled', value: 'canceled' }, { afterMs: WEEK_MS });
    expect(await old.admin.dropJobs(topic, QUEUE, { name: 'canceled' })).toBe(1);
    expect((await recordsOf(old, topic)).at(-1)).toMatchObject({
      key: 'canceled',
      headers: [expect.stringMatching(/^logdrive-job=/)],
    });

    return async ({ client }) => {
      const mails = client.topic(topic, utf8);
      for (const [name, { id }] of Object.entries({ waiting, delayed })) {
        expect(await mails.enqueue({ name, value: 'repeated' }), name).toEqual({ id, isNew: false });
      }
      expect(await mails.enqueue({ name: 'completed', value: 'name reused' })).toMatchObject({ isNew: true });
      await mails.enqueue({ name: 'moved', value: 'replacement', replace: true });
      const early = await workOn(client, topic, 3);
      expect(sortedValues(early)).toEqual(['name reused', 'replacement', 'waiting']);
      await until(`the delayed job of ${topic}`, async () =>
        (await idsIn(client, topic, 'postponed')).includes(delayed.id),
      );
      await client.admin.runJob(topic, QUEUE, delayed.id);
      expect(await finishJobs(client, topic)).toMatchObject([{ id: delayed.id, name: 'delayed', value: 'delayed' }]);
    };
  },
};
