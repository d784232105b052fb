/** A compacted topic whose segments the release has rewritten. */
import { expect } from 'vitest';
import { type Client, utf8 } from '../../../../src/client/index.ts';
import { createTopic } from '../create-topic.ts';
import { isSince, type Kind } from '../kind.ts';
import { numbered, recordsOf, until, write } from '../records.ts';

const VALUES = numbered(100, 'price '.repeat(100));
const KEYS = 10;

/** Returns the latest record of each key that is not deleted. */
async function latestOf(client: Client, topic: string) {
  const latest = new Map((await recordsOf(client, topic)).map((record) => [record.key, record]));
  return [...latest.values()].filter(({ value }) => value !== '').sort((a, b) => a.offset - b.offset);
}

export const compaction: Kind = {
  title: 'compaction',
  since: '0.1.0',
  copiedSince: '0.2.0',
  async store({ client: old, name, version }) {
    const topic = name('prices');
    await createTopic(old, { name: topic, compaction: {} });
    await write(old, topic, [
      { key: 'constant', value: 'first' },
      { key: 'deleted', value: 'second' },
      { key: 'deleted', value: '', ...(isSince(version, '0.12.0') && { isNull: true }) },
    ]);
    await until(`the compaction of ${topic}`, async () => {
      await write(
        old,
        topic,
        VALUES.map((value, at) => ({ key: `${at % KEYS}`, value })),
      );
      return (await recordsOf(old, topic)).every(({ value }) => value !== 'second');
    });
    const latest = await latestOf(old, topic);
    expect(latest.map(({ value }) => value)).toEqual(['first', ...VALUES.slice(-KEYS)]);

    return async ({ client }) => {
      expect(await latestOf(client, topic)).toEqual(latest);
      await client.topic(topic, utf8).append({ key: 'constant', value: '', isNull: true });
      expect(await latestOf(client, topic)).toEqual(latest.slice(1));
    };
  },
};
