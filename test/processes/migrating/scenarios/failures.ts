/** The rows under "Failures". */
import { Reject } from '../../../../src/client/index.ts';
import { eventually } from '../../../support/eventually.ts';
import { SHORT_LEASE } from '../support/logdrive-side.ts';
import { collect, HOUR_MS, QUIET, type Scenarios } from '../support/scenario.ts';

export const FAILURES: Scenarios = {
  Retries: {
    async bullmq(side, app) {
      const queue = side.queue({ defaultJobOptions: { attempts: 3, backoff: { type: 'exponential', delay: 100 } } });
      side.work(queue, (job) => app.fail(job.attemptsMade + 1));
      const sinceMs = Date.now();
      await queue.add('mail', 0);
      await side.reach(queue, 'failed', 1);
      const [attempts, hasWaited] = [[...app.started], app.startedAfter(sinceMs, 0, 100, 300)];

      const plain = side.queue({}, 'plain');
      side.work(plain, () => app.fail(0));
      const { id } = await plain.add('mail', 0);
      await side.reach(plain, 'failed', 1);
      return { attempts, hasWaited, byDefault: (await plain.getJob(id))!.attemptsMade };
    },
    async logdrive(side, app) {
      const queue = await side.queue({ maxDeliveries: 3, backoffMs: [100, 200] });
      queue.work((job) => app.fail(job.deliveries), QUIET);
      const sinceMs = Date.now();
      await queue.enqueue({ value: 0 });
      await side.reach(queue, 'dead', 1);
      const [attempts, hasWaited] = [[...app.started], app.startedAfter(sinceMs, 0, 100, 300)];

      const plain = await side.queue({ backoffMs: [1] }, 'plain');
      plain.work(() => app.fail(0), QUIET);
      const { id } = await plain.enqueue({ value: 0 });
      await side.reach(plain, 'dead', 1);
      return { attempts, hasWaited, byDefault: (await plain.getJob(id)).deliveries };
    },
    same: { attempts: [1, 2, 3], hasWaited: true },
    differs: { byDefault: { bullmq: 1, logdrive: 8 } },
  },

  'Attempts per job': {
    async bullmq(side, app) {
      const queue = side.queue({ defaultJobOptions: { attempts: 5, backoff: HOUR_MS } });
      await queue.add('mail', 'once', { attempts: 1 });
      const { id } = await queue.add('mail', 'twice', { attempts: 2, backoff: 10 });
      side.work(queue, (job) => app.fail(job.data));
      await side.reach(queue, 'failed', 2);
      const { stacktrace } = (await queue.getJob(id))!;
      return { started: app.started, stacks: stacktrace.filter((stack) => stack.includes('scenario.ts')).length };
    },
    async logdrive(side, app) {
      const queue = await side.queue({ maxDeliveries: 5, backoffMs: [HOUR_MS] });
      await queue.enqueue({ value: 'once', maxDeliveries: 1 });
      const { id } = await queue.enqueue({ value: 'twice', maxDeliveries: 2, backoffMs: [10] });
      queue.work((job) => app.fail(job.value), { concurrency: 1, ...QUIET });
      await side.reach(queue, 'dead', 2);
      const stored = async () => (await queue.getJob(id)).attempts ?? [];
      await eventually(async () => (await stored()).length === 2, { what: 'the stored attempts' });
      const stacks = (await stored()).filter(({ error }) => error.stack?.includes('scenario.ts')).length;
      return { started: app.started, stacks };
    },
    same: { started: ['once', 'twice', 'twice'], stacks: 2 },
  },

  'Giving up': {
    async bullmq(side, app) {
      const queue = side.queue();
      await queue.add('mail', 0, { attempts: 5 });
      side.work(queue, (job) => {
        app.run(job.data);
        throw new side.library.UnrecoverableError('no address');
      });
      await side.reach(queue, 'failed', 1);
      return { runs: app.started.length, reasons: (await queue.getJobs('failed')).map((job) => job.failedReason) };
    },
    async logdrive(side, app) {
      const queue = await side.queue();
      await queue.enqueue({ value: 0, maxDeliveries: 5 });
      queue.work((job) => {
        app.run(job.value);
        throw new Reject('no address');
      }, QUIET);
      await side.reach(queue, 'dead', 1);
      const dead = await collect(queue.listJobs({ state: 'dead' }));
      return { runs: app.started.length, reasons: dead.map((job) => job.error) };
    },
    same: { runs: 1, reasons: ['no address'] },
  },

  'Retrying failed jobs': {
    async bullmq(side, app) {
      const queue = side.queue();
      const { id } = await queue.add('mail', 0);
      side.work(queue, (job) => (app.started.length === 0 ? app.fail(job.id === id) : app.run(job.id === id)));
      await side.reach(queue, 'failed', 1);
      await (await queue.getJob(id))!.retry();
      await side.reach(queue, 'completed', 1);
      const { failed } = await queue.getJobCounts();
      return { hasSameId: app.started, failed, attempts: (await queue.getJob(id))!.attemptsMade };
    },
    async logdrive(side, app) {
      const queue = await side.queue({ maxDeliveries: 1 });
      const { id } = await queue.enqueue({ value: 0 });
      queue.work((job) => (app.started.length === 0 ? app.fail(job.id === id) : app.run(job.id === id)), QUIET);
      await side.reach(queue, 'dead', 1);
      await queue.redrive({ job: id });
      await side.reach(queue, 'completed', 1);
      const { dead } = await queue.counts();
      return { hasSameId: app.started, failed: dead, attempts: (await queue.getJob(id)).deliveries };
    },
    same: { hasSameId: [true, true], failed: 0 },
    differs: { attempts: { bullmq: 2, logdrive: 1 } },
  },

  'Lowering the priority of a retry': {
    async bullmq(side, app) {
      const queue = side.queue();
      const { id } = await queue.add('mail', 0, { priority: 5, attempts: 2, backoff: HOUR_MS });
      side.work(queue, async (job) => {
        await job.changePriority({ priority: 7 });
        app.fail(job.data);
      });
      await side.reach(queue, 'delayed', 1);
      const { priority, attemptsMade, failedReason } = (await queue.getJob(id))!;
      return { levelsDown: priority - 5, attempts: attemptsMade, reason: failedReason };
    },
    async logdrive(side) {
      const queue = await side.queue();
      const { id } = await queue.enqueue({ value: 0, priority: 5, maxDeliveries: 2, backoffMs: [HOUR_MS] });
      queue.work((job) => job.retry({ priority: 3, reason: 'no stamps' }));
      await side.reach(queue, 'postponed', 1);
      const { priority, deliveries, error } = await queue.getJob(id);
      return { levelsDown: 5 - priority!, attempts: deliveries, reason: error };
    },
    same: { levelsDown: 2, attempts: 1, reason: 'no stamps' },
  },

  'Postponing a running job': {
    async bullmq(side, app) {
      const queue = side.queue();
      side.work(queue, async (job, token) => {
        app.run(job.attemptsMade + 1);
        if (app.started.length > 1) return;
        await job.moveToDelayed(Date.now() + 200, token);
        throw new side.library.DelayedError();
      });
      const sinceMs = Date.now();
      await queue.add('mail', 0, { attempts: 1 });
      await side.reach(queue, 'completed', 1);
      return { attempts: app.started, hasWaited: app.startedAfter(sinceMs, 0, 200) };
    },
    async logdrive(side, app) {
      const queue = await side.queue();
      queue.work(async (job) => {
        app.run(job.deliveries);
        if (app.started.length === 1) await job.postpone({ afterMs: 200 });
      });
      const sinceMs = Date.now();
      await queue.enqueue({ value: 0, maxDeliveries: 1 });
      await side.reach(queue, 'completed', 1);
      return { attempts: app.started, hasWaited: app.startedAfter(sinceMs, 0, 200) };
    },
    same: { attempts: [1, 1], hasWaited: true },
  },

  'Backing off from a busy service': {
    async bullmq(side, app) {
      const queue = side.queue();
      for (const data of ['refused', 'next']) await queue.add('mail', data);
      const limited = async (job: { readonly data: unknown }): Promise<void> => {
        app.run(job.data);
        await queue.rateLimit(HOUR_MS);
        throw new side.library.RateLimitError();
      };
      side.work(queue, limited, { limiter: { max: 100, duration: 1_000 } });
      return { started: await app.starts(1), failed: (await queue.getJobCounts()).failed };
    },
    async logdrive(side, app) {
      const queue = await side.queue({ maxDeliveries: 1 });
      for (const value of ['refused', 'next']) await queue.enqueue({ value });
      queue.work(
        (job) => {
          app.run(job.value);
          return job.postpone({ afterMs: HOUR_MS });
        },
        { concurrency: 1 },
      );
      return { started: await app.starts(2), failed: (await queue.counts()).dead };
    },
    same: { failed: 0 },
    differs: { started: { bullmq: ['refused'], logdrive: ['refused', 'next'] } },
  },

  'One attempt, but a rerun after a crash': {
    async bullmq(side, app) {
      const queue = side.queue();
      await queue.add('mail', 'receipt', { attempts: 1 });
      await side.crash(queue);
      side.work(queue, (job) => app.fail(job.attemptsMade + 1));
      await side.reach(queue, 'failed', 1);
      return { reruns: app.started.length, attempt: app.started[0] };
    },
    async logdrive(side, app) {
      const queue = await side.queue({ ...SHORT_LEASE, maxDeliveries: 1, maxCrashes: 5 });
      await queue.enqueue({ value: 'receipt' });
      await side.crash(queue);
      queue.work((job) => app.fail(job.deliveries), QUIET);
      await side.reach(queue, 'dead', 1);
      return { reruns: app.started.length, attempt: app.started[0] };
    },
    same: { reruns: 1 },
    differs: { attempt: { bullmq: 1, logdrive: 2 } },
  },

  'Stalled jobs': {
    async bullmq(side) {
      const queue = side.queue();
      const { id } = await queue.add('mail', 'interrupted');
      await side.crash(queue);
      await queue.add('mail', 'healthy');
      const stalled: boolean[] = [];
      side.work(queue, () => undefined).on('stalled', (jobId: string) => stalled.push(jobId === id));
      await side.reach(queue, 'completed', 2);
      return { stalled };
    },
    async logdrive(side) {
      const queue = await side.queue(SHORT_LEASE);
      const { id } = await queue.enqueue({ value: 'interrupted' });
      await side.crash(queue);
      await queue.enqueue({ value: 'healthy' });
      const stalled: boolean[] = [];
      queue.work(() => undefined, { onStalled: (job) => stalled.push(job.id === id) });
      await side.reach(queue, 'completed', 2);
      return { stalled };
    },
    same: { stalled: [true] },
  },

  'A job that crashes its workers': {
    async bullmq(side, app) {
      const queue = side.queue();
      await queue.add('mail', 'poison', { attempts: 5 });
      await side.crash(queue);
      await side.crash(queue);
      const reports: unknown[] = [];
      side.work(queue, (job) => app.run(job.data), { maxStalledCount: 1 }).on('failed', (job) => reports.push(job));
      await side.reach(queue, 'failed', 1);
      await eventually(() => reports.length > 0, { what: 'the report' });
      return { started: app.started, reports: reports.length };
    },
    async logdrive(side, app) {
      const queue = await side.queue({ ...SHORT_LEASE, maxCrashes: 1 });
      await queue.enqueue({ value: 'poison', maxDeliveries: 5 });
      const reports: unknown[] = [];
      const report = (job: unknown): number => reports.push(job);
      await side.crash(queue, 2);
      queue.work((job) => app.run(job.value), { onStalled: report, onFailed: report });
      await side.reach(queue, 'dead', 1);
      return { started: await app.starts(0), reports: reports.length };
    },
    same: { started: [] },
    differs: { reports: { bullmq: 1, logdrive: 0 } },
  },
};
