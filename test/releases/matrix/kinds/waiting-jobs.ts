/** A queue with completed jobs, and waiting jobs after them. */
import { expect } from 'vitest';
import { createTopic } from '../create-topic.ts';
import { finishJobs, QUEUE, sortedValues, workOn } from '../jobs.ts';
import type { Kind } from '../kind.ts';
import { numbered, write } from '../records.ts';

const SETTINGS = { maxDeliveries: 4, backoffMs: [7_000, 70_000], perKey: 3 };
const WAITING = numbered(8, 'waiting');

export const waitingJobs: Kind = {
  title: 'waiting jobs',
  since: '0.2.0',
  copiedSince: '0.3.0',
  async store({ client: old, name }) {
    const topic = name('backlog');
    await createTopic(old, { name: topic, partitions: 2 });
    await old.admin.ensureQueue({ topic, name: QUEUE, deadLetters: false, ...SETTINGS });
    await write(
      old,
      topic,
      numbered(8, 'completed').map((value) => ({ key: value, value })),
    );
    await workOn(old, topic, 8);
    await write(
      old,
      topic,
      WAITING.map((value) => ({ key: value, value })),
    );

    return async ({ client }) => {
      expect(await client.admin.describeQueue(topic, QUEUE)).toMatchObject(SETTINGS);
      expect(sortedValues(await finishJobs(client, topic))).toEqual(WAITING);
    };
  },
};
