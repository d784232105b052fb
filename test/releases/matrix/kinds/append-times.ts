/** The append times of records, which copies keep. */
import { expect } from 'vitest';
import { type Client, utf8 } from '../../../../src/client/index.ts';
import { listOf } from '../../../support/copies.ts';
import { createTopic } from '../create-topic.ts';
import type { Kind } from '../kind.ts';
import { write } from '../records.ts';

async function timesOf(client: Client, topic: string): Promise<(number | undefined)[]> {
  const records = client.topic(topic, utf8).subscribe({ from: { timestamp: 1 }, to: 'tail', level: 'linearizable' });
  return (await listOf(records)).map(({ appendTime }) => appendTime);
}

export const appendTimes: Kind = {
  title: 'append times',
  since: '0.12.0',
  copiedSince: '0.12.0',
  async store({ client: old, name }) {
    const topic = name('timed');
    await createTopic(old, { name: topic });
    for (const value of ['first', 'second']) await write(old, topic, [value]);
    const stored = await timesOf(old, topic);
    expect(stored).toEqual([expect.any(Number), expect.any(Number)]);

    return async ({ client }) => expect(await timesOf(client, topic)).toEqual(stored);
  },
};
