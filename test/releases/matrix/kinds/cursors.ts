/** A cursor and an etag that an application has saved. */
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

export const etags: Kind = {
  title: 'etags',
  since: '0.12.0',
  copiedSince: '0.12.0',
  async store({ client: old, name }) {
    const topic = name('carts');
    await createTopic(old, { name: topic, streams: true });
    const { etag } = await old.topic(topic, utf8).stream('cart').append('first');

    return async ({ client }) => {
      const cart = client.topic(topic, utf8).stream('cart');
      await cart.append('second', { ifVersion: etag });
      await expect(cart.append('stale', { ifVersion: etag })).rejects.toMatchObject({ code: 'VERSION_CONFLICT' });
    };
  },
};
