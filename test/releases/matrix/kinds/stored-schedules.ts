/** A stored schedule with one of its two runs behind it. */
import { expect } from 'vitest';
import { createTopic } from '../create-topic.ts';
import { type Kind, WEEK_MS } from '../kind.ts';
import { arrived, until } from '../records.ts';

export const storedSchedules: Kind = {
  title: 'stored schedules',
  since: '0.6.0',
  copiedSince: '0.6.0',
  async store({ client: old, name }) {
    const [topic, schedule] = [name('digests'), name('digest')];
    await createTopic(old, { name: topic });
    await old.admin.storeSchedule(schedule, { everyMs: 12 * WEEK_MS, maxRuns: 2 }, { topic, value: 'digest' });
    await old.runSchedule(schedule);
    await until(`the first run of ${schedule}`, async () => (await old.admin.describeSchedule(schedule)).runs === 1);

    return async ({ client }) => {
      expect(await client.admin.describeSchedule(schedule)).toMatchObject({ everyMs: 12 * WEEK_MS, runs: 1 });
      await client.runSchedule(schedule);
      const isFinished = async () => (await client.admin.describeSchedule(schedule)).status === 'finished';
      await until(`the last run of ${schedule}`, isFinished);
      expect(await arrived(client, topic, 2)).toEqual(['digest', 'digest']);
    };
  },
};
