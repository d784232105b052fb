/** The timelines of a topic that the release has promoted, and the job ids that follow from them. */
import { expect } from 'vitest';
import { createTopic } from '../create-topic.ts';
import { finishJobs, idsIn, QUEUE } from '../jobs.ts';
import type { Kind } from '../kind.ts';
import { write } from '../records.ts';

const LOST_CLUSTER = 'c0ffee00'.repeat(4);

export const timelines: Kind = {
  title: 'timelines',
  since: '0.4.0',
  copiedSince: '0.4.0',
  async store({ client: old, name }) {
    const topic = name('promoted');
    await createTopic(old, {
      name: topic,
      mirror: { source: 'lost', clusterId: LOST_CLUSTER, topicId: 12, epoch: 1 },
      timelines: [{ clusterId: LOST_CLUSTER, number: 12, firstOffsets: [0] }],
    });
    await old.admin.promoteTopic(topic);
    await old.admin.ensureQueue({ topic, name: QUEUE, deadLetters: false });
    await write(old, topic, ['after the promotion']);
    const ids = await idsIn(old, topic, 'waiting');
    const stored = (await old.admin.describeTopic(topic)).timelines!;
    expect([ids.length, stored.length]).toEqual([1, 2]);

    return async ({ client, isCopy }) => {
      const found = (await client.admin.describeTopic(topic)).timelines!;
      expect(isCopy ? found.slice(0, -1) : found).toMatchObject(stored);
      expect((await finishJobs(client, topic)).map(({ id }) => id)).toEqual(ids);
    };
  },
};
