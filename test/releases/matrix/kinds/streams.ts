/** Open, closed, trimmed and deleted streams. */
import { expect } from 'vitest';
import { utf8 } from '../../../../src/client/index.ts';
import { listOf } from '../../../support/copies.ts';
import { createTopic } from '../create-topic.ts';
import type { Kind } from '../kind.ts';

const STREAMS = ['open', 'closed', 'trimmed', 'deleted'];

export const streams: Kind = {
  title: 'streams',
  since: '0.2.0',
  copiedSince: '0.2.0',
  async store({ client: old, name }) {
    const topic = name('chats');
    await createTopic(old, { name: topic, streams: true });
    const before = old.topic(topic, utf8);
    for (const value of ['a', 'b', 'c']) for (const stream of STREAMS) await before.stream(stream).append(value);
    await before.stream('closed').close();
    await before.stream('trimmed').trim((await before.stream('trimmed').info()).version);
    await before.stream('deleted').delete();
    const { version } = await before.stream('open').info();

    return async ({ client }) => {
      const chats = client.topic(topic, utf8);
      expect(await chats.stream('open').info()).toMatchObject({ version, isClosed: false });
      expect(await chats.stream('closed').info()).toMatchObject({ isClosed: true });
      for (const stream of ['open', 'trimmed', 'deleted']) await chats.stream(stream).append('d');
      const texts = STREAMS.map(async (stream) => {
        const records = await listOf(chats.stream(stream).read({ follow: false }));
        return records.map(({ value }) => value).join('');
      });
      expect(await Promise.all(texts)).toEqual(['abcd', 'abc', 'cd', 'd']);
    };
  },
};
