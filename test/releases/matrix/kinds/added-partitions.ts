/** A topic that has gained a partition, and an ordered queue whose keys have jobs in both partitions. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'vitest';
import { createTopic } from '../create-topic.ts';
import { finishJobs, QUEUE } from '../jobs.ts';
import { isSince, type Kind } from '../kind.ts';
import { deliveredRecords, recordsOf, write } from '../records.ts';

const KEYS = [...'abcdefgh'];
const IN_ORDER = KEYS.map(() => ['before', 'after']);

function valuesByKey(records: readonly { readonly key: string | undefined; readonly value: string }[]): string[][] {
  return KEYS.map((key) => records.filter((record) => record.key === key).map(({ value }) => value));
}

export const addedPartitions: Kind = {
  title: 'added partitions',
  since: '0.2.0',
  copiedSince: '0.5.0',
  async store({ client: old, connect, name, version }) {
    const topic = name('grown');
    await createTopic(old, { name: topic });
    await old.admin.ensureQueue({ topic, name: QUEUE, order: 'key', deadLetters: false });
    await write(
      old,
      topic,
      KEYS.map((key) => ({ key, value: 'before' })),
    );
    await old.admin.setPartitions(topic, 2);
    // Only a new client is sure to know the new count.
    const informed = await connect();
    await write(
      informed,
      topic,
      KEYS.map((key) => ({ key, value: 'after' })),
    );
    const stored = await recordsOf(informed, topic);
    expect(stored.at(-1)!.partition).toBe(1);

    return async ({ client }) => {
      expect(await recordsOf(client, topic)).toEqual(stored);
      if (isSince(version, '0.11.0')) {
        expect((await client.admin.describeTopic(topic)).growths).toHaveLength(1);
        expect(valuesByKey(await deliveredRecords(client, topic))).toEqual(IN_ORDER);
      }
      // The pause lets a later job overtake, if the queue allows that.
      const jobs = await finishJobs(client, topic, ({ value }) => sleep(value === 'before' ? 300 : 0), {
        concurrency: 2 * KEYS.length,
      });
      expect(valuesByKey(jobs)).toEqual(IN_ORDER);
    };
  },
};
