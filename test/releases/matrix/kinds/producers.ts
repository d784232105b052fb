/** The sequence and the epoch of a producer with an id. */
import { expect } from 'vitest';
import { utf8 } from '../../../../src/client/index.ts';
import { createTopic } from '../create-topic.ts';
import type { Kind } from '../kind.ts';
import { numbered, valuesOf } from '../records.ts';

const VALUES = numbered(5, 'imported');

export const producers: Kind = {
  title: 'producers',
  since: '0.1.0',
  async store({ client: old, name }) {
    const topic = name('imports');
    await createTopic(old, { name: topic });
    const first = old.topic(topic, utf8).producer({ id: 'import', epoch: 3 });
    for (const value of VALUES.slice(0, 3)) await first.send({ value });
    await first.close();

    return async ({ client }) => {
      const stale = client.topic(topic, utf8).producer({ id: 'import', epoch: 2 });
      await expect(stale.send({ value: 'stale' })).rejects.toMatchObject({ code: 'PRODUCER_FENCED' });
      await using replay = client.topic(topic, utf8).producer({ id: 'import', epoch: 3, replay: true });
      const duplicates: boolean[] = [];
      for (const value of VALUES) duplicates.push((await replay.send({ value })).duplicate);
      expect(duplicates).toEqual([true, true, true, false, false]);
      expect(await valuesOf(client, topic)).toEqual(VALUES);
    };
  },
};
