/** Plain, keyed, trimmed and deleted topics. */
import { expect } from 'vitest';
import { createTopic } from '../create-topic.ts';
import type { Kind } from '../kind.ts';
import { numbered, recordsOf, write } from '../records.ts';

const RETENTION = { maxBytes: 1_000_000_000, maxAgeMs: 900_000_000 };

export const topics: Kind = {
  title: 'topics',
  since: '0.1.0',
  copiedSince: '0.1.0',
  async store({ client: old, name }) {
    const [plain, keyed, trimmed, deleted] = [name('plain'), name('keyed'), name('trimmed'), name('deleted')];
    for (const topic of [plain, trimmed, deleted]) await createTopic(old, { name: topic });
    await createTopic(old, { name: keyed, partitions: 3, retention: RETENTION });
    const values = numbered(300, 'é'.repeat(200));
    await write(
      old,
      plain,
      values.map((value, at) => ({ value, headers: { number: `${at}` } })),
    );
    await write(
      old,
      keyed,
      values.map((value, at) => ({ key: `${at % 17}`, value })),
    );
    await write(old, trimmed, values);
    await old.admin.trim(trimmed, 250);
    await old.admin.deleteTopic(deleted);
    const stored = await Promise.all([plain, keyed, trimmed].map((topic) => recordsOf(old, topic)));
    expect(stored.map(({ length }) => length)).toEqual([300, 300, 50]);

    return async ({ client }) => {
      expect(await Promise.all([plain, keyed, trimmed].map((topic) => recordsOf(client, topic)))).toEqual(stored);
      expect(await client.admin.describeTopic(keyed)).toMatchObject({ retention: RETENTION });
      await expect(client.admin.describeTopic(deleted)).rejects.toMatchObject({ code: 'TOPIC_NOT_FOUND' });
      await write(client, trimmed, ['new']);
      expect(await client.topic(trimmed).tail(0)).toMatchObject({ earliest: 250, offset: 301 });
    };
  },
};
