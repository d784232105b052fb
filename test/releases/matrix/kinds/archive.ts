/** Records that are only in the archive. */
import { expect } from 'vitest';
import type { Client } from '../../../../src/client/index.ts';
import { createTopic } from '../create-topic.ts';
import type { Kind } from '../kind.ts';
import { numbered, until, valuesOf, write } from '../records.ts';

const [OLD, NEW] = [numbered(40, 'old '.repeat(4_000)), numbered(40, 'new '.repeat(4_000))];

/** Waits until the record at `offset` has left the disk. */
async function evicted(client: Client, topic: string, offset: number): Promise<void> {
  await until(`the eviction of offset ${offset} of ${topic}`, async () => {
    const { archived } = (await client.admin.describeTopic(topic)).partitions[0]!;
    return archived!.firstLocalOffset > offset;
  });
}

export const archive: Kind = {
  title: 'the archive',
  since: '0.10.0',
  async store({ client: old, name }) {
    const topic = name('archived');
    await createTopic(old, { name: topic, archive: { localMs: 1 } });
    await write(old, topic, OLD);
    await evicted(old, topic, 0);

    return async ({ client }) => {
      expect(await valuesOf(client, topic)).toEqual(OLD);
      await write(client, topic, NEW);
      await evicted(client, topic, OLD.length);
      expect(await valuesOf(client, topic)).toEqual([...OLD, ...NEW]);
    };
  },
};
