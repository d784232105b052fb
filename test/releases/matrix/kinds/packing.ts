/** Segments that the release has packed. */
import { expect } from 'vitest';
import { createTopic } from '../create-topic.ts';
import type { Kind } from '../kind.ts';
import { numbered, until, valuesOf, write } from '../records.ts';

const VALUES = numbered(400, 'line of a log '.repeat(70));

export const packing: Kind = {
  title: 'packed segments',
  since: '0.4.0',
  async store({ client: old, name }) {
    const topic = name('packed');
    await createTopic(old, { name: topic });
    await write(old, topic, VALUES);
    await until(`packed segments of ${topic}`, async () => {
      const { diskBytes, storedBytes } = (await old.admin.describeTopic(topic)).partitions[0]!;
      return diskBytes! < storedBytes! / 2;
    });

    return async ({ client }) => expect(await valuesOf(client, topic)).toEqual(VALUES);
  },
};
