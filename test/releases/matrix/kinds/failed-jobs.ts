/** A postponed job and a dead job among completed jobs. */
import { expect } from 'vitest';
import { createTopic } from '../create-topic.ts';
import { finishJobs, idsIn, QUEUE, workOn } from '../jobs.ts';
import { type Kind, WEEK_MS } from '../kind.ts';
import { arrived, valuesOf, write } from '../records.ts';

export const failedJobs: Kind = {
  title: 'postponed and dead jobs',
  since: '0.2.0',
  copiedSince: '0.4.0',
  async store({ client: old, name, version }) {
    const topic = name('failed');
    await createTopic(old, { name: topic });
    await old.admin.ensureQueue({ topic, name: QUEUE, backoffMs: [WEEK_MS] });
    await write(old, topic, ['postponed', 'completed', 'dead', 'also completed']);
    const ran = await workOn(old, topic, 4, async (job) => {
      if (job.value === 'postponed') await job.retry();
      if (job.value === 'dead') await job.reject('no address');
    });
    const idOf = (value: string): string => ran.find((job) => job.value === value)!.id;
    await arrived(old, `${topic}.dead`, 1);

    return async ({ client }) => {
      expect(await idsIn(client, topic, 'postponed')).toEqual([idOf('postponed')]);
      // See "What old data lacks" in docs/upgrading.md.
      const mustWait = version === '0.2.0';
      expect(await client.admin.runJob(topic, QUEUE, idOf('postponed')), 'runJob()').toBe(!mustWait);
      if (mustWait) expect(await idsIn(client, topic, 'postponed')).toEqual([idOf('postponed')]);
      else expect(await finishJobs(client, topic)).toMatchObject([{ id: idOf('postponed'), deliveries: 2 }]);
      expect(await client.admin.redriveQueue(topic, QUEUE)).toBe(1);
      const redriven = await (mustWait ? workOn(client, topic, 1) : finishJobs(client, topic));
      expect(redriven).toMatchObject([{ id: idOf('dead'), value: 'dead' }]);
      expect(await client.admin.redriveQueue(topic, QUEUE)).toBe(0);
      expect(await valuesOf(client, `${topic}.dead`)).toEqual(['dead']);
    };
  },
};
