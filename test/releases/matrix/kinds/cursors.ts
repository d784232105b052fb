/** A cursor that an application has saved. */
import { expect } from 'vitest';
import { utf8 } from '../../../../src/client/index.ts';
import { listOf } from '../../../support/copies.ts';
import { createTopic } from '../create-topic.ts';
import type { Kind } from '../kind.ts';
import { write } from '../records.ts';

export const cursors: Kind = {
  title: 'cursors',
  since: '0.6.0',
  copiedSince: '0.6.0',
  async store({ client: old, name }) {
    const topic = name('feed');
    await createTopic(old, { name: topic });
    await write(old, topic, ['read']);
    const { cursor } = await old.topic(topic).read({ level: 'linearizable' });
    await write(old, topic, ['unread']);

    return async ({ client }) => {
      await write(client, topic, ['new']);
      const records = await listOf(
        client.topic(topic, utf8).subscribe({ from: cursor!, to: 'tail', level: 'linearizable' }),
      );
      expect(records.map(({ value }) => value)).toEqual(['unread', 'new']);
    };
  },
};
