/** What workers do with jobs. */
import { DelayedError, UnrecoverableError } from 'bullmq';
import { expect } from 'vitest';
import { HOUR_MS, namesOf, type Scenarios, TOKEN, until } from './application.ts';

export const RUNNING: Scenarios = {
  async 'a job has a result, progress, logs and events'(app) {
    const [events, seen] = [app.events(), [] as string[]];
    for (const name of ['added', 'waiting', 'active', 'progress', 'completed'] as const)
      events.on(name, () => seen.push(name));
    const job = await app.queue.add('sum', [1, 2], { keepLogs: 2 });
    await until(() => seen.length === 2);
    app.worker(
      async (job) => {
        await job.updateProgress({ done: 1 });
        for (const row of ['a', 'b', 'c']) await job.log(row);
        return job.data[0] + job.data[1];
      },
      { name: 'adder' },
    );
    expect(await job.waitUntilFinished(events)).toBe(3);
    expect(await app.queue.getJob('1')).toMatchObject({
      returnvalue: 3,
      progress: { done: 1 },
      attemptsMade: 1,
      attemptsStarted: 1,
      processedBy: 'adder',
    });
    expect(await app.queue.getJobLogs('1')).toEqual({ logs: ['b', 'c'], count: 2 });
    await until(() => seen.length === 5);
    expect(seen).toEqual(['added', 'waiting', 'active', 'progress', 'completed']);
  },

  async 'a failing job keeps its data and stack traces through retries'(app) {
    const job = await app.queue.add('mail', 0, { attempts: 40, backoff: 1 });
    app.worker(async (job) => {
      await job.updateData(job.data + 1);
      if (job.data <= 40) throw new Error(`attempt ${job.attemptsMade}`);
    });
    const failed = await app.reach(job, 'failed');
    expect(failed).toMatchObject({ data: 40, attemptsMade: 40, failedReason: 'attempt 39' });
    expect(failed.stacktrace).toHaveLength(40);
    await failed.retry();
    expect(await app.reach(job, 'completed')).toMatchObject({ data: 41, attemptsMade: 41 });
  },

  async 'a processor delays its job without using an attempt'(app) {
    const job = await app.queue.add('steps', 'first', { attempts: 3 });
    app.worker(async (job, token) => {
      if (job.data === 'second') throw new UnrecoverableError('enough');
      await job.updateData('second');
      await job.moveToDelayed(Date.now() + HOUR_MS, token);
      throw new DelayedError();
    });
    await (await app.reach(job, 'delayed')).promote();
    expect(await app.reach(job, 'failed')).toMatchObject({ attemptsMade: 1, attemptsStarted: 2 });
  },

  async 'a busy worker gets data that was updated before the first delivery'(app) {
    const [, second] = await app.queue.addBulk(['a', 'b'].map((name) => ({ name, data: 'old' })));
    const worker = app.worker(null);
    await worker.getNextJob(TOKEN);
    await second!.updateData('new');
    expect((await worker.getNextJob(TOKEN))?.data).toBe('new');
  },

  async 'a job whose lock expires stalls, and its first worker cannot end it'(app) {
    const job = await app.queue.add('slow', {});
    const stale = await app.take({ lockDuration: 50 });
    app.worker(async () => 'second', { stalledInterval: 50, maxStalledCount: 0 });
    expect(await app.reach(job, 'failed')).toMatchObject({
      stalledCounter: 1,
      failedReason: 'job stalled more than allowable limit',
    });
    await expect(stale.moveToCompleted('first', TOKEN)).rejects.toMatchObject({ code: -2 });
  },

  async 'an active job needs its token, and cannot be removed'(app) {
    await app.queue.add('one', {});
    const job = await app.take();
    await expect(job.moveToCompleted(1, 'other')).rejects.toMatchObject({ code: -6 });
    expect(await app.queue.remove(job.id!)).toBe(0);
    await job.moveToWait(TOKEN);
    expect(await app.take()).toMatchObject({ id: job.id, attemptsStarted: 2, attemptsMade: 0 });
  },

  async 'jobs start by priority, and then in the order of their calls'(app) {
    await Promise.all([5, 0, 1, 5, 0].map((priority, at) => app.queue.add(`${at}`, {}, { priority })));
    expect(await app.queue.getJobCounts('waiting', 'prioritized')).toEqual({ waiting: 2, prioritized: 3 });
    expect(namesOf(await app.queue.getPrioritized())).toEqual(['2', '0', '3']);
    const order: string[] = [];
    app.worker(async ({ name }) => order.push(name));
    await until(() => order.length === 5);
    expect(order).toEqual(['1', '4', '2', '0', '3']);
  },

  async 'workers share a rate limit, which allows a burst'(app) {
    const limiter = { max: 2, duration: HOUR_MS };
    for (const name of 'abc') await app.queue.add(name, {});
    await Promise.all([app.take({ limiter }), app.take({ limiter })]);
    expect(await app.worker(null, { limiter }).getNextJob(TOKEN)).toBeUndefined();
    expect(await app.queue.getRateLimitTtl(2)).toBeGreaterThan(0);
    await app.queue.removeRateLimitKey();
    expect((await app.take({ limiter })).name).toBe('c');
  },

  async 'a pause and the global concurrency hold jobs back'(app) {
    for (const name of 'ab') await app.queue.add(name, {});
    await app.queue.setGlobalConcurrency(1);
    await app.queue.pause();
    expect(await app.worker(null).getNextJob(TOKEN)).toBeUndefined();
    await app.queue.resume();
    await app.take();
    expect(await app.worker(null).getNextJob(TOKEN)).toBeUndefined();
    expect(await app.queue.isMaxed()).toBe(true);
  },

  async 'only the newest finished jobs are kept, but all are counted'(app) {
    const opts = { removeOnComplete: 2, removeOnFail: 1 };
    const jobs = await app.queue.addBulk([...'abcdefgh'].map((name, data) => ({ name, data, opts })));
    const worker = app.worker(async ({ data }) => data % 2 || Promise.reject(new Error('even')), {
      metrics: { maxDataPoints: 10 },
    });
    await app.reach(jobs.at(-1)!, 'completed');
    await worker.close();
    expect(namesOf(await app.queue.getCompleted())).toEqual(['h', 'f']);
    expect(namesOf(await app.queue.getFailed())).toEqual(['g']);
    expect((await app.queue.getMetrics('completed')).meta.count).toBe(4);
  },

  async 'large data and results are whole'(app) {
    const data = 'é'.repeat(100_000);
    app.worker(async (job) => job.data);
    expect(await app.reach(await app.queue.add('large', data), 'completed')).toMatchObject({ data, returnvalue: data });
  },
};
