/** The rows under "Inspecting and removing jobs". */
import { setTimeout as sleep } from 'node:timers/promises';
import { eventually } from '../../../support/eventually.ts';
import { collect, HOUR_MS, QUIET, type Scenarios } from '../support/scenario.ts';

/** Larger than a value that getJob() returns. */
const LARGE = 'x'.repeat(100_000);

export const INSPECTING: Scenarios = {
  Counts: {
    async bullmq(side, app) {
      const queue = side.queue();
      for (const data of ['run', 'run', 'fail', 'hold', 'run', 'run', 'run']) await queue.add('mail', data);
      await queue.add('mail', 'run', { delay: HOUR_MS });
      side.work(queue, ({ data }) => app[data as 'run' | 'fail' | 'hold'](data));
      await app.starts(4);
      const { completed, failed, active, waiting, delayed } = await queue.getJobCounts();
      return { completed, failed, delayed, due: active! + waiting! };
    },
    async logdrive(side, app) {
      const queue = await side.queue({ maxDeliveries: 1 });
      for (const value of ['run', 'run', 'fail', 'hold', 'run', 'run', 'run']) await queue.enqueue({ value });
      await queue.enqueue({ value: 'run', afterMs: HOUR_MS });
      queue.work(({ value }) => app[value as 'run' | 'fail' | 'hold'](value), { concurrency: 1, ...QUIET });
      await app.starts(4);
      await side.reach(queue, 'completed', 2);
      await side.reach(queue, 'dead', 1);
      const { completed, dead, running, waiting, postponed } = await queue.counts();
      return { completed, failed: dead, delayed: postponed, due: running + waiting };
    },
    same: { completed: 2, failed: 1, delayed: 1, due: 4 },
  },

  'One job': {
    async bullmq(side) {
      const queue = side.queue();
      const sinceMs = Date.now();
      await queue.add('mail', 'ann', { jobId: 'receipt' });
      const large = await queue.add('mail', LARGE, { delay: HOUR_MS });
      side.work(queue, () => 'sent');
      await side.reach(queue, 'completed', 1);
      const job = (await queue.getJob('receipt'))!;
      return {
        found: [await job.getState(), job.data, job.returnvalue, job.attemptsMade],
        hasTimes: sinceMs - 10 <= job.processedOn! && job.processedOn! <= job.finishedOn!,
        unknown: await queue.getJob('other'),
        hasLargeValue: (await queue.getJob(large.id))!.data === LARGE,
      };
    },
    async logdrive(side) {
      const queue = await side.queue();
      await queue.enqueue({ value: 'ann', name: 'receipt' });
      const large = await queue.enqueue({ value: LARGE, afterMs: HOUR_MS });
      queue.work(() => 'sent');
      await side.reach(queue, 'completed', 1);
      const job = await queue.getJob({ name: 'receipt' });
      return {
        found: [job.state, job.value, job.result, job.deliveries],
        // The broker's clock lags behind the machine's by the time that its start has taken.
        hasTimes: job.record!.timestampMs <= job.startedMs! && job.startedMs! <= job.finishedMs!,
        unknown: await queue.getJob({ name: 'other' }).catch(({ code }) => code),
        hasLargeValue: (await queue.getJob(large.id)).value === LARGE,
      };
    },
    same: { found: ['completed', 'ann', 'sent', 1], hasTimes: true },
    differs: {
      unknown: { bullmq: undefined, logdrive: 'NOT_FOUND' },
      hasLargeValue: { bullmq: true, logdrive: false },
    },
  },

  'Lists with values': {
    async bullmq(side) {
      const queue = side.queue();
      for (const n of [0, 1, 2, 3, 4]) await queue.add('mail', { n, text: LARGE });
      const page = async (state: string) =>
        (await queue.getJobs(state, 1, 2)).map((job) => [job.data, job.returnvalue ?? undefined, !!job.processedOn]);
      const waiting = await page('waiting');
      side.work(queue, () => sleep(5, 'sent'));
      await side.reach(queue, 'completed', 5);
      return { waiting, completed: await page('completed') };
    },
    async logdrive(side) {
      const queue = await side.queue();
      for (const n of [0, 1, 2, 3, 4]) await queue.enqueue({ value: { n, text: LARGE } });
      const page = async (state: 'waiting' | 'completed') => {
        const jobs = await collect(queue.listJobs({ state, values: true, newest: true, skip: 1, count: 2 }));
        return jobs.map((job) => [job.value, job.result, !!job.startedMs]);
      };
      const waiting = await page('waiting');
      queue.work(() => sleep(5, 'sent'), { concurrency: 1 });
      await side.reach(queue, 'completed', 5);
      return { waiting, completed: await page('completed') };
    },
    same: {
      waiting: [3, 2].map((n) => [{ n, text: LARGE }, undefined, false]),
      completed: [3, 2].map((n) => [{ n, text: LARGE }, 'sent', true]),
    },
  },

  'Canceling and emptying': {
    async bullmq(side, app) {
      const queue = side.queue();
      await queue.add('mail', 'delayed', { delay: HOUR_MS });
      const { id } = await queue.add('mail', 'canceled');
      for (const n of [1, 2]) await queue.add('mail', n);
      await queue.remove(id);
      const afterCancel = (await queue.getJobCounts()).waiting;
      await queue.drain();
      const { waiting, delayed } = await queue.getJobCounts();
      await queue.add('mail', 'running', { jobId: 'post' });
      side.work(queue, (job) => app.hold(job.data), { concurrency: 2 });
      await app.starts(1);
      const removedRunning = await queue.remove('post');
      await queue.add('mail', 'again', { jobId: 'post' });
      const started = await app.starts(1);
      return { afterCancel, waiting, delayed, started, removedRunning, handlers: started.length };
    },
    async logdrive(side, app) {
      const queue = await side.queue();
      await queue.enqueue({ value: 'delayed', afterMs: HOUR_MS });
      const { id } = await queue.enqueue({ value: 'canceled' });
      for (const value of [1, 2]) await queue.enqueue({ value });
      await queue.dropJobs({ job: id });
      const afterCancel = (await queue.counts()).waiting;
      await queue.dropJobs({ state: 'waiting' });
      const { waiting, postponed } = await queue.counts();
      await queue.enqueue({ value: 'running', name: 'post' });
      const signals: AbortSignal[] = [];
      queue.work((job) => signals.push(job.signal) && app.hold(job.value));
      await app.starts(1);
      for (const state of ['postponed', 'waiting'] as const) await queue.dropJobs({ name: 'post', state });
      await queue.enqueue({ value: 'again', name: 'post' });
      const started = await app.starts(1);
      const removedRunning = await queue.dropJobs({ name: 'post' });
      await eventually(() => signals[0]!.aborted, { what: 'the signal of the canceled job' });
      await queue.enqueue({ value: 'again', name: 'post' });
      const handlers = (await app.starts(2)).length;
      return { afterCancel, waiting, delayed: postponed, started, removedRunning, handlers };
    },
    same: { afterCancel: 2, waiting: 0, delayed: 1, started: ['running'] },
    differs: { removedRunning: { bullmq: 0, logdrive: 1 }, handlers: { bullmq: 1, logdrive: 2 } },
  },

  'Removing finished jobs': {
    async bullmq(side, app) {
      const queue = side.queue();
      const { id } = await queue.add('mail', 'run');
      for (const data of ['run', 'fail']) await queue.add('mail', data);
      side.work(queue, ({ data }) => app[data as 'run' | 'fail'](data));
      await side.reach(queue, 'failed', 1);
      const removed = [];
      removed.push((await queue.clean(HOUR_MS, 0, 'completed')).length);
      removed.push((await queue.clean(0, 0, 'completed')).length, (await queue.clean(0, 0, 'failed')).length);
      const { completed, failed } = await queue.getJobCounts();
      return { removed, completed, failed, value: (await queue.getJob(id))?.data };
    },
    async logdrive(side, app) {
      const queue = await side.queue({ maxDeliveries: 1 });
      const { id } = await queue.enqueue({ value: 'run' });
      for (const value of ['run', 'fail']) await queue.enqueue({ value });
      queue.work(({ value }) => app[value as 'run' | 'fail'](value), QUIET);
      await side.reach(queue, 'completed', 2);
      await side.reach(queue, 'dead', 1);
      const removed = [];
      removed.push(await queue.removeCompletedJobs({ olderThanMs: HOUR_MS }));
      removed.push(await queue.removeCompletedJobs({ all: true }), await queue.dropJobs({ state: 'dead' }));
      const { completed, dead } = await queue.counts();
      return { removed, completed, failed: dead, value: (await queue.getJob(id)).value };
    },
    same: { removed: [0, 2, 1], completed: 0, failed: 0 },
    differs: { value: { bullmq: undefined, logdrive: 'run' } },
  },

  'Keeping no finished jobs': {
    async bullmq(side, app) {
      const queue = side.queue({ defaultJobOptions: { removeOnComplete: true, removeOnFail: true } });
      const { id } = await queue.add('mail', 'run');
      await queue.add('mail', 'fail');
      side.work(queue, ({ data }) => app[data as 'run' | 'fail'](data));
      await app.starts(2);
      await side.reach(queue, 'active', 0);
      const { completed, failed } = await queue.getJobCounts();
      return { completed, failed, value: (await queue.getJob(id))?.data };
    },
    async logdrive(side, app) {
      const queue = await side.queue({ history: false, deadLetters: false, maxDeliveries: 1 });
      const { id } = await queue.enqueue({ value: 'run' });
      await queue.enqueue({ value: 'fail' });
      queue.work(({ value }) => app[value as 'run' | 'fail'](value), QUIET);
      await app.starts(2);
      await side.reach(queue, 'running', 0);
      const { completed, dead } = await queue.counts();
      return { completed, failed: dead, value: (await queue.getJob(id)).value };
    },
    same: { completed: 0, failed: 0 },
    differs: { value: { bullmq: undefined, logdrive: 'run' } },
  },

  'Keeping few finished jobs': {
    async bullmq(side, app) {
      const queue = side.queue({ defaultJobOptions: { removeOnComplete: { age: 1 }, removeOnFail: { age: 1 } } });
      side.work(queue, ({ data }) => app[data as 'run' | 'fail'](data));
      const finishTwo = async (): Promise<unknown> => {
        const total = app.started.length + 2;
        for (const data of ['run', 'fail']) await queue.add('mail', data);
        await app.starts(total);
        await side.reach(queue, 'active', 0);
        const { completed, failed } = await queue.getJobCounts();
        return [completed, failed];
      };
      const young = await finishTwo();
      await sleep(1_100);
      const kept = await finishTwo();

      const counted = side.queue({ defaultJobOptions: { removeOnComplete: 2 } }, 'counted');
      for (const n of [1, 2, 3]) await counted.add('mail', n);
      side.work(counted, () => app.run(0));
      await app.starts(7);
      await side.reach(counted, 'active', 0);
      return { young, kept, ofThree: (await counted.getJobCounts()).completed };
    },
    async logdrive(side, app) {
      const queue = await side.queue({ keepFinishedMs: HOUR_MS, keepDeadMs: HOUR_MS, maxDeliveries: 1 });
      queue.work(({ value }) => app[value as 'run' | 'fail'](value), QUIET);
      const counts = (): Promise<unknown[]> => queue.counts().then(({ completed, dead }) => [completed, dead]);
      const finishTwo = async (): Promise<unknown> => {
        for (const value of ['run', 'fail']) await queue.enqueue({ value });
        await side.reach(queue, 'completed', 1);
        await side.reach(queue, 'dead', 1);
        return await counts();
      };
      const young = await finishTwo();
      const haveExpired = async (): Promise<boolean> => {
        await side.broker.advance(HOUR_MS);
        return (await counts()).every((count) => count === 0);
      };
      await eventually(haveExpired, { what: 'the retention' });
      const kept = await finishTwo();

      const counted = await side.queue({ keepFinishedMs: HOUR_MS }, 'counted');
      const added = await counted.enqueue([1, 2, 3].map((value) => ({ value })));
      counted.work(() => undefined);
      await Promise.all(added.map(({ id }) => counted.result(id)));
      return { young, kept, ofThree: (await counted.counts()).completed };
    },
    same: { young: [1, 1], kept: [1, 1] },
    differs: { ofThree: { bullmq: 2, logdrive: 3 } },
  },
};
