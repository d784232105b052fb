/** Batches that their producer has compressed. */
import { expect } from 'vitest';
import { utf8 } from '../../../../src/client/index.ts';
import { createTopic } from '../create-topic.ts';
import type { Kind } from '../kind.ts';
import { numbered, valuesOf } from '../records.ts';

const VALUES = numbered(20, 'page view '.repeat(100));

export const compression: Kind = {
  title: 'compressed batches',
  since: '0.9.0',
  copiedSince: '0.9.0',
  async store({ client: old, name }) {
    const topic = name('views');
    await createTopic(old, { name: topic });
    await using producer = old.topic(topic, utf8).producer({ compression: 'gzip' });
    await Promise.all(VALUES.map((value) => producer.send({ value })));

    return async ({ client }) => expect(await valuesOf(client, topic)).toEqual(VALUES);
  },
};
