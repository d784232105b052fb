/** The BullMQ back ends of the previous release and of today on one queue, with the node of either. */
// @module-tag slow
import type { Job } from 'bullmq';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { Appender } from '../../src/bullmq/appender.ts';
import { createBackendFactory } from '../../src/bullmq/index.ts';
import * as today from '../../src/index.ts';
import { Application, HOUR_MS, namesOf, TOKEN, until } from '../bullmq/scenarios/application.ts';
import { hasReleased, PREVIOUS, Released } from '../support/released.ts';

async function start(node: string): Promise<readonly [old: Application, current: Application]> {
  const released = await Released.build();
  const { createBroker } = node === 'today' ? today : await released.module('logdrive');
  const broker = await createBroker({ storage: 'memory', listen: '127.0.0.1:0', log: { level: 'silent' } });
  onTestFinished(() => broker.stop());
  await broker.ready();
  const open = (create: typeof createBackendFactory): Application => {
    const app = new Application('mails', () => create(broker.url!));
    onTestFinished(() => app[Symbol.asyncDispose]());
    return app;
  };
  return [open((await released.module('logdrive/bullmq')).createBackendFactory), open(createBackendFactory)];
}

describe.runIf(hasReleased).for([PREVIOUS, 'today'])('on a node of %s', (node) => {
  test('their workers share one rate limit', async () => {
    const apps = await start(node);
    const { queue } = apps[1];
    await queue.addBulk(Array.from({ length: 220 }, (_, data) => ({ name: 'a', data })));
    const runs: [number[], number[]] = [[], []];
    const workers = apps.map((app, at) => {
      const process = async ({ data }: Job): Promise<void> => {
        runs[at]!.push(data);
        await until(() => runs.every((own) => own.length > 0));
      };
      return app.worker(process, {
        concurrency: 5,
        limiter: { max: 200, duration: HOUR_MS },
        maximumRateLimitDelay: 100,
      });
    });
    await until(async () => (await queue.getCompletedCount()) >= 200);
    await Promise.all(workers.map((worker) => worker.close()));
    expect([runs.flat().length, new Set(runs.flat()).size]).toEqual([200, 200]);
  });

  test("they honor each other's deduplication, and continue each other's scheduler", async () => {
    const [old, current] = await start(node);
    const debounce = { delay: HOUR_MS, deduplication: { id: 'save', ttl: HOUR_MS, extend: true, replace: true } };
    await old.queue.upsertJobScheduler('tick', { every: 2 * HOUR_MS });
    for (const [at, app] of [current, old, current, old].entries()) {
      await app.queue.add(`save ${at}`, {}, debounce);
      await (await app.take()).moveToCompleted(1, TOKEN, false);
      const delayed = await app.queue.getDelayed();
      expect(namesOf(delayed)).toEqual([`save ${at}`, 'tick']);
      await delayed[1]!.promote();
    }
  });

  test('a released worker runs a job with a jobId and deduplication, and one with a changed delay', async () => {
    const [old, current] = await start(node);
    const opts = { deduplication: { id: 'charge' }, removeOnComplete: true };
    for (const data of [1, 2]) {
      await current.queue.add('a', data, { ...opts, jobId: 'one' });
      await old.queue.add('duplicate', {}, opts);
      const taken = await old.take();
      expect(taken).toMatchObject({ id: 'one', data });
      await taken.moveToCompleted(1, TOKEN, false);
    }
    const moved = await current.queue.add('moved', {}, { delay: HOUR_MS });
    await moved.changeDelay(1);
    expect(await current.queue.clean(0, 0)).toEqual([]);
    expect((await old.take()).name).toBe('moved');
    expect(await current.queue.count()).toBe(0);
  });
});

describe.runIf(hasReleased)('the claims of the previous release and of today', () => {
  test('let each replace the job of the other', async () => {
    const apps = await start('today');
    for (const [at, { queue }] of [...apps, ...apps].entries()) {
      await queue.add('save', {}, { jobId: `v${at}`, delay: HOUR_MS, deduplication: { id: 'x', replace: true } });
      expect((await queue.getDelayed()).map(({ id }) => id)).toEqual([`v${at}`]);
    }
  });

  test('pass to the job that the other has kept', async () => {
    const [old, current] = await start('today');
    const opts = { deduplication: { id: 'x', keepLastIfActive: true } };
    await old.queue.add('0', {}, opts);
    for (const [at, worker] of [current, old, current].entries()) {
      const job = await worker.take();
      expect(job.name).toBe(`${at}`);
      for (const name of ['overtaken', `${at + 1}`]) await (worker === old ? current : old).queue.add(name, {}, opts);
      expect(await worker.queue.count()).toBe(0);
      await job.moveToCompleted(1, TOKEN, false);
    }
  });

  test('let the previous release store a job that was left pending', async () => {
    const [old, current] = await start('today');
    const append = vi.spyOn(Appender.prototype, 'append').mockRejectedValueOnce(new Error('crashed'));
    onTestFinished(() => append.mockRestore());
    const deduplication = { id: 'x' };
    await expect(current.queue.add('first', {}, { jobId: 'one', deduplication })).rejects.toThrow('crashed');
    expect((await old.queue.add('second', {}, { deduplication })).id).toBe('one');
    expect(namesOf(await current.queue.getWaiting())).toEqual(['first']);
  });
});
