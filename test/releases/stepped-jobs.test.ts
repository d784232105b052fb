/** Jobs with steps that pass between workers of the previous release and of today. */
// @module-tag slow
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { describe, expect, onTestFinished, test } from 'vitest';
import type { Job } from '../../src/client/index.ts';
import { connect, createBroker } from '../../src/index.ts';
import { eventually } from '../support/eventually.ts';
import { hasReleased, Released } from '../support/released.ts';

type Handler = (job: Job<unknown, unknown>) => Promise<unknown>;

const DAY_MS = 86_400_000;

async function scene() {
  const dataDir = mkdtempSync(join(tmpdir(), 'logdrive-stepped-'));
  const broker = await createBroker({ dataDir, listen: '127.0.0.1:0', log: { level: 'silent' } });
  await broker.ready();
  const clients = [await (await (await Released.build()).client()).connect(broker.url!), await connect(broker.url!)];
  onTestFinished(async () => {
    await Promise.all(clients.map((client) => client.close()));
    await broker.stop();
    rmSync(dataDir, { recursive: true });
  });
  const settings = { backoffMs: [DAY_MS] };
  const [previous, today] = [await clients[0]!.queue('orders', settings), await clients[1]!.queue('orders', settings)];
  const { id } = await today.enqueue({ value: 7 });
  /** Works until the job is postponed with such an error. */
  const runUntil = async (queue: typeof today, handler: Handler, error: RegExp): Promise<void> => {
    const worker = queue.work(handler, { onFailed: () => undefined });
    const isPostponed = async (): Promise<boolean> => {
      const job = await today.getJob(id);
      return job?.state === 'postponed' && error.test(job.error ?? '');
    };
    await eventually(isPostponed, { what: String(error) });
    await worker.drain();
  };
  return { previous, today, id, runUntil };
}

describe.runIf(hasReleased)('a worker of the previous release', () => {
  const both: Handler = (job) => Promise.all([job.waitFor('ann'), job.waitFor('bob')]);
  const quote = (job: Job<unknown, unknown>, ms: number): Promise<number> => job.step(`${ms}`, () => pause(ms, ms));

  test.each<[string, Handler, unknown]>([
    ['all() of waits', both, ['ann', 'bob']],
    ['all() in race()', (job) => Promise.race([both(job), job.sleep('deadline', DAY_MS)]), ['ann', 'bob']],
    ['a race of waits', (job) => Promise.race([job.waitFor('bob'), job.waitFor('ann')]), 'ann'],
    ['a race of steps', (job) => Promise.race([quote(job, 500), quote(job, 0)]), 0],
  ])('suspends a job with %s, which continues today', async (_, flow, expected) => {
    const { previous, today, id, runUntil } = await scene();
    const effects: string[] = [];
    const handler: Handler = async (job) => {
      await job.step('reserve', () => effects.push('reserve'));
      const result = await flow(job);
      await job.waitFor('end');
      await job.step('ship', () => effects.push('ship'));
      return result;
    };
    await today.answer(id, 'ann', 'ann');
    await runUntil(previous, handler, /waits for/);
    for (const name of ['bob', 'end']) await today.answer(id, name, name);
    today.work(handler);
    await today.runJob(id);
    expect([await today.result(id), effects]).toEqual([expected, ['reserve', 'ship']]);
  });
});
