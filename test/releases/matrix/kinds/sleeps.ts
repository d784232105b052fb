/** Jobs that sleep, or wait with a timeout. */
import { expect } from 'vitest';
import type { Client } from '../../../../src/client/index.ts';
import { createTopic } from '../create-topic.ts';
import { finishJobs, type Handler, jobWithKey, QUEUE, queueOf, workUntil } from '../jobs.ts';
import { type Finish, type Kind, type OldCluster, WEEK_MS } from '../kind.ts';
import { write } from '../records.ts';

const KEYS = ['sleep', 'wait'];
const SHORT_MS = 3_000;

/** @param woken Gets the step and the answer of each job that continues. */
function nap(ms: number, by: string, woken: Record<string, unknown> = {}): Handler {
  return async (job) => {
    const step = await job.step('first', () => new Map([['by', by]]));
    const answer = await (job.value === 'sleep' ? job.sleep('nap', ms) : job.waitFor('approval', { timeoutMs: ms }));
    woken[job.value] = [step.get('by'), answer];
  };
}

function waitsOf(client: Client, topic: string) {
  const waits = KEYS.map(async (key) => {
    const { job, state, waitsFor } = await jobWithKey(client, topic, key);
    return { job, state, untilMs: waitsFor && 'untilMs' in waitsFor ? waitsFor.untilMs : undefined };
  });
  return Promise.all(waits);
}

async function suspend({ client }: OldCluster, topic: string, ms: number): Promise<void> {
  await createTopic(client, { name: topic });
  await client.admin.ensureQueue({ topic, name: QUEUE, steps: true, deadLetters: false });
  await write(
    client,
    topic,
    KEYS.map((key) => ({ key, value: key })),
  );
  await workUntil(client, topic, ({ length }) => length >= KEYS.length, nap(ms, 'the release'));
}

async function storeLong(old: OldCluster): Promise<Finish> {
  const topic = old.name('long-naps');
  await suspend(old, topic, WEEK_MS);
  const waits = await waitsOf(old.client, topic);
  expect(waits).toMatchObject(KEYS.map(() => ({ state: 'postponed', untilMs: expect.any(Number) })));

  return async ({ client }) => {
    expect(await waitsOf(client, topic)).toEqual(waits);
    expect(await queueOf(client, topic).answer(waits[1]!.job, 'approval', 'yes')).toMatchObject({ wasWaiting: true });
    const woken: Record<string, unknown> = {};
    await workUntil(client, topic, () => 'wait' in woken, nap(WEEK_MS, 'today', woken));
    expect(woken).toEqual({ wait: ['the release', 'yes'] });
  };
}

async function storeShort(old: OldCluster): Promise<Finish> {
  const topic = old.name('short-naps');
  await suspend(old, topic, SHORT_MS);

  return async ({ client }) => {
    const woken: Record<string, unknown> = {};
    await finishJobs(client, topic, nap(SHORT_MS, 'today', woken));
    expect(woken).toEqual({ sleep: ['the release', undefined], wait: ['the release', undefined] });
  };
}

export const longSleeps: Kind = { title: 'long sleeps', since: '0.4.0', copiedSince: '0.4.0', store: storeLong };
export const shortSleeps: Kind = { title: 'short sleeps', since: '0.4.0', isTimed: true, store: storeShort };
