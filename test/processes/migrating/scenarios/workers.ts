/** The rows under "Workers". */
import { resolve } from 'node:path';
import { eventually } from '../../../support/eventually.ts';
import { Running } from '../../support/command-line.ts';
import type { Job } from '../support/bullmq-types.ts';
import { HOUR_MS, type Scenarios } from '../support/scenario.ts';

const numbers = (count: number): number[] => Array.from({ length: count }, (_, n) => n);

export const WORKERS: Scenarios = {
  'Working and closing': {
    async bullmq(side, app) {
      const queue = side.queue();
      for (const n of numbers(14)) await queue.add('mail', n);
      const worker = side.work(queue, (job) => app.hold(job.data), { concurrency: 2 });
      await app.starts(2);
      const closed = worker.close().then(() => app.run('closed'));
      const whileClosing = await app.starts(2);
      app.release();
      await closed;
      const { completed, waiting } = await queue.getJobCounts();
      side.work(queue, (job) => app.hold(job.data));
      return { whileClosing, completed, waiting, byDefault: (await app.starts(4)).length - 3 };
    },
    async logdrive(side, app) {
      const queue = await side.queue();
      for (const value of numbers(14)) await queue.enqueue({ value });
      const worker = queue.work((job) => app.hold(job.value), { concurrency: 2 });
      await app.starts(2);
      const closed = worker.drain().then(() => app.run('closed'));
      const whileClosing = await app.starts(2);
      app.release();
      await closed;
      const { completed, waiting } = await queue.counts();
      queue.work((job) => app.hold(job.value));
      return { whileClosing, completed, waiting, byDefault: (await app.starts(13)).length - 3 };
    },
    same: { whileClosing: [0, 1], completed: 2, waiting: 12 },
    differs: { byDefault: { bullmq: 1, logdrive: 10 } },
  },

  'Completed and failed events': {
    async bullmq(side, app) {
      const queue = side.queue();
      await queue.add('mail', 'bad', { attempts: 2 });
      side
        .work(queue, (job) => (job.data === 'bad' ? Promise.reject(new Error('no stamps')) : 'sent'))
        .on('failed', (job: Job, error: Error) =>
          app.run([error.message, job.attemptsMade, job.attemptsMade >= job.opts.attempts!]),
        )
        .on('completed', async (job: Job, result: unknown) => app.run([result, await job.getState()]));
      await app.starts(2);
      await queue.add('mail', 'good');
      return { events: await app.starts(3) };
    },
    async logdrive(side, app) {
      const queue = await side.queue({ maxDeliveries: 2, backoffMs: [1] });
      await queue.enqueue({ value: 'bad' });
      queue.work((job) => (job.value === 'bad' ? Promise.reject(new Error('no stamps')) : 'sent'), {
        onFailed: (job, error) => app.run([(error as Error).message, job.deliveries, job.isLastAttempt]),
        onCompleted: async (job, result) => app.run([result, (await queue.getJob(job.id)).state]),
      });
      await app.starts(2);
      await queue.enqueue({ value: 'good' });
      return { events: await app.starts(3) };
    },
    same: {
      events: [
        ['no stamps', 1, false],
        ['no stamps', 2, true],
        ['sent', 'completed'],
      ],
    },
  },

  'Pausing a worker': {
    async bullmq(side, app) {
      const queue = side.queue();
      for (const n of numbers(2)) await queue.add('mail', n);
      const worker = side.work(queue, (job) => app.hold(job.data));
      await app.starts(1);
      const paused = worker.pause();
      app.releaseAll();
      await paused;
      const whilePaused = await app.starts(1);
      worker.resume();
      return { whilePaused, resumed: await app.starts(2) };
    },
    async logdrive(side, app) {
      const queue = await side.queue();
      for (const value of numbers(2)) await queue.enqueue({ value });
      const worker = queue.work((job) => app.hold(job.value), { concurrency: 1 });
      await app.starts(1);
      const paused = worker.pause();
      app.releaseAll();
      await paused;
      const whilePaused = await app.starts(1);
      worker.resume();
      return { whilePaused, resumed: await app.starts(2) };
    },
    same: { whilePaused: [0], resumed: [0, 1] },
  },

  'Resizing a worker': {
    async bullmq(side, app) {
      const queue = side.queue();
      for (const n of numbers(9)) await queue.add('mail', n);
      const worker = side.work(queue, (job) => app.hold(job.data), { concurrency: 1 });
      await app.starts(1);
      worker.concurrency = 3;
      const whileBusy = (await app.starts(1)).length;
      app.release();
      const raised = (await app.starts(4)).length - 1;
      worker.concurrency = 1;
      app.release();
      return { whileBusy, raised, lowered: (await app.starts(5)).length - 4 };
    },
    async logdrive(side, app) {
      const queue = await side.queue();
      for (const value of numbers(9)) await queue.enqueue({ value });
      const worker = queue.work((job) => app.hold(job.value), { concurrency: 1 });
      await app.starts(1);
      worker.setConcurrency(3);
      const whileBusy = (await app.starts(3)).length;
      app.release();
      const raised = (await app.starts(6)).length - 3;
      worker.setConcurrency(1);
      app.release();
      return { whileBusy, raised, lowered: (await app.starts(7)).length - 6 };
    },
    same: { raised: 3, lowered: 1 },
    differs: { whileBusy: { bullmq: 1, logdrive: 3 } },
  },

  'Time limits': {
    async bullmq(side, app) {
      const queue = side.queue();
      for (const n of numbers(2)) await queue.add('transcode', n);
      const signals: AbortSignal[] = [];
      const worker = side.work(queue, async (job, _token, signal) => {
        signals.push(signal);
        setTimeout(() => worker.cancelJob(job.id), 50);
        await app.hold(job.data);
        signal.throwIfAborted();
      });
      await eventually(() => signals[0]?.aborted, { what: 'the time limit' });
      const afterLimit = await app.starts(1);
      app.release();
      await side.reach(queue, 'failed', 1);
      return { afterLimit, afterHandler: await app.starts(2) };
    },
    async logdrive(side, app) {
      const queue = await side.queue({ maxDeliveries: 1 });
      for (const value of numbers(2)) await queue.enqueue({ value });
      const signals: AbortSignal[] = [];
      queue.work(
        async ({ value, signal }) => {
          signals.push(signal);
          await app.hold(value);
          signal.throwIfAborted();
        },
        { concurrency: 1, timeoutMs: 50, onFailed: () => undefined },
      );
      await eventually(() => signals[0]?.aborted, { what: 'the time limit' });
      const afterLimit = await app.starts(1);
      app.release();
      await side.reach(queue, 'dead', 1);
      return { afterLimit, afterHandler: await app.starts(2) };
    },
    same: { afterLimit: [0], afterHandler: [0, 1] },
  },

  'Rate limits': {
    async bullmq(side, app) {
      const queue = side.queue();
      for (const n of numbers(5)) await queue.add('mail', n);
      const limiter = { max: 2, duration: 2 * HOUR_MS };
      for (const _ of numbers(2)) side.work(queue, (job) => app.run(job.data), { limiter });
      const atOnce = (await app.starts(2)).length;

      const fast = side.queue({}, 'fast');
      const sinceMs = Date.now();
      for (const n of numbers(5)) await fast.add('mail', n);
      side.work(fast, () => undefined, { limiter: { max: 1, duration: 100 } });
      await side.reach(fast, 'completed', 5);
      return { atOnce, isPaced: Date.now() - sinceMs >= 300 };
    },
    async logdrive(side, app) {
      const queue = await side.queue({ ratePerSecond: (2 * 1_000) / (2 * HOUR_MS) });
      for (const value of numbers(5)) await queue.enqueue({ value });
      for (const _ of numbers(2)) queue.work((job) => app.run(job.value));
      const atOnce = (await app.starts(1)).length;

      const sinceMs = Date.now();
      const fast = await side.queue({ ratePerSecond: 10 }, 'fast');
      for (const value of numbers(5)) await fast.enqueue({ value });
      fast.work(() => undefined);
      await side.reach(fast, 'completed', 5);
      return { atOnce, isPaced: Date.now() - sinceMs >= 300 };
    },
    same: { isPaced: true },
    differs: { atOnce: { bullmq: 2, logdrive: 1 } },
  },

  'Global concurrency': {
    async bullmq(side, app) {
      const queue = side.queue();
      await queue.setGlobalConcurrency(2);
      for (const n of numbers(6)) await queue.add('mail', n);
      for (const _ of numbers(2)) side.work(queue, (job) => app.hold(job.data), { concurrency: 5 });
      const running = (await app.starts(2)).length;
      app.releaseAll();
      return { running, total: (await app.starts(6)).length };
    },
    async logdrive(side, app) {
      const queue = await side.queue({ concurrency: 2 });
      for (const value of numbers(6)) await queue.enqueue({ value });
      for (const _ of numbers(2)) queue.work((job) => app.hold(job.value), { concurrency: 5 });
      const running = (await app.starts(2)).length;
      app.releaseAll();
      return { running, total: (await app.starts(6)).length };
    },
    same: { running: 2, total: 6 },
  },

  'Pausing a queue': {
    async bullmq(side, app) {
      const queue = side.queue();
      side.work(queue, (job) => app.run(job.data));
      await queue.pause();
      await queue.add('mail', 0);
      const [whilePaused, isPaused] = [await app.starts(0), await queue.isPaused()];
      await queue.resume();
      return { whilePaused, isPaused, resumed: await app.starts(1) };
    },
    async logdrive(side, app) {
      const queue = await side.queue();
      queue.work((job) => app.run(job.value));
      await queue.set({ paused: true });
      await queue.enqueue({ value: 0 });
      const whilePaused = await app.starts(0);
      const { paused } = await side.client.admin.describeQueue('jobs', 'jobs');
      await queue.set({ paused: false });
      return { whilePaused, isPaused: paused, resumed: await app.starts(1) };
    },
    same: { whilePaused: [], isPaused: true, resumed: [0] },
  },

  'Sandboxed processors': {
    async bullmq(side) {
      const queue = side.queue();
      for (const data of ['exit', 'good']) await queue.add('mail', data);
      side.work(queue, resolve('test/processes/migrating/support/sandboxed.cjs'));
      await side.reach(queue, 'completed', 1);
      const [job] = await queue.getJobs('completed');
      return { failed: (await queue.getJobCounts()).failed, result: job!.returnvalue };
    },
    async logdrive(side) {
      const queue = await side.queue();
      const [, good] = await queue.enqueue([{ value: 'exit' }, { value: 'good' }]);
      const program = ['sh', '-c', 'grep -q good && echo sent'];
      const worker = new Running(['queue', 'work', 'jobs', 'jobs', '--server', side.broker.url!, '--', ...program]);
      try {
        const result = await queue.result(good!.id);
        await side.reach(queue, 'dead', 1);
        return { failed: (await queue.counts()).dead, result };
      } finally {
        worker.process.kill('SIGTERM');
        await worker.finished();
      }
    },
    same: { failed: 1 },
    differs: { result: { bullmq: 'sent', logdrive: undefined } },
  },
};
