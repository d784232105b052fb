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

export const lostRecords: Kind = {
  title: 'streams that have lost records',
  since: '0.12.0',
  copiedSince: '0.12.0',
  async store({ client: old, name }) {
    const topic = name('accounts');
    await createTopic(old, { name: topic, streams: true, retention: { trimDeleted: true } });
    for (const value of ['lost', 'kept']) await old.topic(topic, utf8).stream('ann').append(value);
    await old.admin.trim(topic, 1);

    return async ({ client }) => {
      const folded = client
        .topic(topic, utf8)
        .stream('ann')
        .fold((count) => count + 1, 0);
      await expect(folded).rejects.toThrow('has lost its records');
    };
  },
};
