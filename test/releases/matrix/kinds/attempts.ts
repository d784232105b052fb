/** The failed attempts of a postponed job and of a dead job. */
import { expect } from 'vitest';
import type { Client } from '../../../../src/client/index.ts';
import { createTopic } from '../create-topic.ts';
import { type Handler, jobWithKey, QUEUE, QUIET, workUntil } from '../jobs.ts';
import { type Kind, WEEK_MS } from '../kind.ts';
import { write } from '../records.ts';

const KEYS = ['postponed', 'dead'];

const fail: Handler = (job) => {
  if (job.value === 'dead' && job.deliveries === 2) return job.reject('given up');
  throw new TypeError(`attempt ${job.deliveries} é`, { cause: Object.assign(new Error('inner'), { code: 'EINNER' }) });
};

function failuresOf(client: Client, topic: string) {
  const failures = KEYS.map(async (key) => {
    const { job, state, deliveries, attempts } = await jobWithKey(client, topic, key);
    return { job, state, deliveries, attempts };
  });
  return Promise.all(failures);
}

export const attempts: Kind = {
  title: 'attempts',
  since: '0.4.0',
  copiedSince: '0.4.0',
  async store({ client: old, name }) {
    const topic = name('attempts');
    await createTopic(old, { name: topic });
    await old.admin.ensureQueue({ topic, name: QUEUE, backoffMs: [1, WEEK_MS] });
    await write(
      old,
      topic,
      KEYS.map((key) => ({ key, value: key })),
    );
    const haveFailedTwice = async (): Promise<boolean> =>
      (await failuresOf(old, topic)).every(({ state, attempts }, at) => state === KEYS[at] && attempts?.length === 2);
    await workUntil(old, topic, haveFailedTwice, fail, QUIET);
    const stored = await failuresOf(old, topic);
    expect(stored[0]!.attempts![0]).toMatchObject({ error: { name: 'TypeError', cause: { code: 'EINNER' } } });

    // The results of an early release lack some fields, or have them undefined.
    return async ({ client }) =>
      expect(await failuresOf(client, topic)).toMatchObject(JSON.parse(JSON.stringify(stored)));
  },
};
