/** The position of a consumer group that has had a member. */
import { expect } from 'vitest';
import { type Client, utf8 } from '../../../../src/client/index.ts';
import { createTopic } from '../create-topic.ts';
import type { Kind } from '../kind.ts';
import { write } from '../records.ts';

async function consumeTo(client: Client, topic: string, group: string, last: string): Promise<string[]> {
  const values: string[] = [];
  for await (const { value } of client.topic(topic, utf8).subscribe({ group })) {
    values.push(value);
    if (value === last) break;
  }
  return values;
}

export const groups: Kind = {
  title: 'groups',
  since: '0.2.0',
  copiedSince: '0.2.0',
  async store({ client: old, name }) {
    const [topic, group] = [name('events'), name('readers')];
    await createTopic(old, { name: topic });
    await write(old, topic, [...'abcde']);
    await consumeTo(old, topic, group, 'b');
    await old.admin.savePositions(group, [{ topic, partition: 0, next: 3 }]);

    return async ({ client }) => {
      await write(client, topic, ['f']);
      expect(await consumeTo(client, topic, group, 'f')).toEqual([...'def']);
    };
  },
};
