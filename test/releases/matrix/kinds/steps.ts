/** The stored steps of a job that waits for an answer. */
import { expect } from 'vitest';
import { createTopic } from '../create-topic.ts';
import { finishJobs, type Handler, QUEUE, queueOf, workOn } from '../jobs.ts';
import { isSince, type Kind } from '../kind.ts';
import { write } from '../records.ts';

export const steps: Kind = {
  title: 'steps',
  since: '0.3.0',
  copiedSince: '0.4.0',
  async store({ client: old, name, version }) {
    const topic = name('refunds');
    const tagged = isSince(version, '0.12.0') && { id: 2n ** 60n, ratio: Number.NaN };
    const refund =
      (by: string, results: unknown[]): Handler =>
      async (job) => {
        const charge = await job.step('charge', () => ({ by, at: new Date(7), ...tagged }));
        results.push([charge, await job.waitFor('approval')]);
      };
    await createTopic(old, { name: topic });
    await old.admin.ensureQueue({ topic, name: QUEUE, steps: true, deadLetters: false });
    await write(old, topic, ['refund']);
    const [waiting] = await workOn(old, topic, 1, refund('the release', []));

    return async ({ client }) => {
      const results: unknown[] = [];
      await queueOf(client, topic).answer(waiting!.id, 'approval', 'approved');
      await finishJobs(client, topic, refund('today', results));
      expect(results).toEqual([[{ by: 'the release', at: new Date(7), ...tagged }, 'approved']]);
    };
  },
};
