/** The rows under "Adding jobs". */
import { setTimeout as sleep } from 'node:timers/promises';
import { onTestFinished, vi } from 'vitest';
import { eventually } from '../../../support/eventually.ts';
import { collect, HOUR_MS, outcomeOf, type Scenarios } from '../support/scenario.ts';

const TEN_YEARS_MS = 3_650 * 24 * HOUR_MS;
const NOON_IN_JULY = '0 12 1 7 *';

/** Moves this process nine hours ahead of UTC, until the test ends. */
function moveToTokyo(): void {
  vi.stubEnv('TZ', 'Asia/Tokyo');
  onTestFinished(() => void vi.unstubAllEnvs());
}

export const ADDING: Scenarios = {
  'Adding a job': {
    async bullmq(side, app) {
      const queue = side.queue();
      const { id } = await queue.add('mail', { to: 'ann', at: new Date(0) });
      side.work(queue, (job) => app.run([job.id === id, job.data]));
      return { started: await app.starts(1), large: await outcomeOf(queue.add('mail', 'x'.repeat(2 ** 21))) };
    },
    async logdrive(side, app) {
      const queue = await side.queue();
      const { id } = await queue.enqueue({ value: { to: 'ann', at: new Date(0) } });
      queue.work((job) => app.run([job.id === id, job.value]));
      return { started: await app.starts(1), large: await outcomeOf(queue.enqueue({ value: 'x'.repeat(2 ** 21) })) };
    },
    same: { started: [[true, { to: 'ann', at: '1970-01-01T00:00:00.000Z' }]] },
    differs: { large: { bullmq: 'accepted', logdrive: 'refused' } },
  },

  'Kinds of jobs': {
    async bullmq(side, app) {
      const queue = side.queue();
      for (const [order, kind] of ['receipt', 'receipt', 'refund'].entries()) await queue.add(kind, { order });
      side.work(queue, (job) => app.run(`${job.name} ${(job.data as { order: number }).order}`));
      return { started: await app.starts(3) };
    },
    async logdrive(side, app) {
      const queue = await side.client.queue<{ kind: string; order: number }>('jobs', { holdMs: HOUR_MS });
      for (const [order, kind] of ['receipt', 'receipt', 'refund'].entries()) {
        await queue.enqueue({ value: { kind, order } });
      }
      queue.work(({ value }) => app.run(`${value.kind} ${value.order}`), { concurrency: 1 });
      return { started: await app.starts(3) };
    },
    same: { started: ['receipt 0', 'receipt 1', 'refund 2'] },
  },

  'Adding in bulk': {
    async bullmq(side, app) {
      const queue = side.queue();
      const [first, again] = await queue.addBulk([
        { name: 'mail', data: 'first', opts: { jobId: 'receipt' } },
        { name: 'mail', data: 'again', opts: { jobId: 'receipt' } },
        { name: 'mail', data: 'delayed', opts: { delay: HOUR_MS } },
        { name: 'mail', data: 'plain' },
      ]);
      side.work(queue, (job) => app.run(job.data));
      const many = side.queue({}, 'many').addBulk(Array(1_001).fill({ name: 'mail', data: 0 }));
      return { started: await app.starts(2), isSameJob: first!.id === again!.id, many: await outcomeOf(many) };
    },
    async logdrive(side, app) {
      const queue = await side.queue();
      const [first, again] = await queue.enqueue([
        { value: 'first', name: 'receipt' },
        { value: 'again', name: 'receipt' },
        { value: 'delayed', afterMs: HOUR_MS },
        { value: 'plain' },
      ]);
      queue.work((job) => app.run(job.value), { concurrency: 1 });
      const many = await outcomeOf(queue.enqueue(Array(1_001).fill({ value: 0 })));
      return { started: await app.starts(2), isSameJob: first!.id === again!.id, many };
    },
    same: { started: ['first', 'plain'], isSameJob: true },
    differs: { many: { bullmq: 'accepted', logdrive: 'refused' } },
  },

  Delays: {
    async bullmq(side, app) {
      const queue = side.queue();
      side.work(queue, (job) => app.run(job.data));
      const distant = await queue.add('mail', 'distant', { delay: TEN_YEARS_MS });
      const sinceMs = Date.now();
      await queue.add('mail', 'soon', { delay: 300 });
      const beforePromotion = await app.starts(1);
      await distant.promote();
      return {
        beforePromotion,
        started: await app.starts(2),
        hasWaited: app.startedAfter(sinceMs, 300),
        longer: await outcomeOf(queue.add('mail', 0, { delay: 2 * TEN_YEARS_MS })),
      };
    },
    async logdrive(side, app) {
      const queue = await side.queue();
      queue.work((job) => app.run(job.value));
      const distant = await queue.enqueue({ value: 'distant', afterMs: TEN_YEARS_MS });
      const sinceMs = Date.now();
      await queue.enqueue({ value: 'soon', afterMs: 300 });
      const beforePromotion = await app.starts(1);
      await queue.runJob(distant.id);
      return {
        beforePromotion,
        started: await app.starts(2),
        hasWaited: app.startedAfter(sinceMs, 300),
        longer: await outcomeOf(queue.enqueue({ value: 0, afterMs: 2 * TEN_YEARS_MS })),
      };
    },
    same: { beforePromotion: ['soon'], started: ['soon', 'distant'], hasWaited: true },
    differs: { longer: { bullmq: 'accepted', logdrive: 'refused' } },
  },

  'Changing a delay': {
    async bullmq(side, app) {
      const queue = side.queue();
      const first = await queue.add('mail', 'reminder', { delay: HOUR_MS });
      await first.changeDelay(50);
      side.work(queue, (job) => app.run(job.id));
      const ids = await app.starts(1);
      return { runs: ids.length, delayed: (await queue.getJobCounts()).delayed, keepsId: ids[0] === first.id };
    },
    async logdrive(side, app) {
      const queue = await side.queue();
      const first = await queue.enqueue({ value: 'reminder', name: 'reminder', afterMs: HOUR_MS });
      await queue.enqueue({ value: 'reminder', name: 'reminder', afterMs: 50, replace: true });
      queue.work((job) => app.run(job.id));
      const ids = await app.starts(1);
      return { runs: ids.length, delayed: (await queue.counts()).postponed, keepsId: ids[0] === first.id };
    },
    same: { runs: 1, delayed: 0 },
    differs: { keepsId: { bullmq: true, logdrive: false } },
  },

  'An id that is reused': {
    async bullmq(side, app) {
      const queue = side.queue();
      const add = (data: string, options = {}) =>
        queue.add('sync', data, { jobId: 'sync', removeOnComplete: true, ...options });
      await add('removed', { delay: HOUR_MS });
      await queue.remove('sync');
      await add('first');
      await add('while waiting');
      side.work(queue, (job) => app.hold(job.data));
      await app.starts(1);
      await add('while running');
      app.releaseAll();
      await side.reach(queue, 'active', 0);
      await add('after the end');
      return { started: await app.starts(2) };
    },
    async logdrive(side, app) {
      const queue = await side.queue();
      const add = (value: string, options = {}) => queue.enqueue({ value, name: 'sync', ...options });
      await add('removed', { afterMs: HOUR_MS });
      await queue.dropJobs({ name: 'sync' });
      await add('first');
      await add('while waiting');
      queue.work((job) => app.hold(job.value));
      await app.starts(1);
      await add('while running');
      app.releaseAll();
      await side.reach(queue, 'running', 0);
      await add('after the end');
      return { started: await app.starts(2) };
    },
    same: { started: ['first', 'after the end'] },
  },

  'An id that stays taken': {
    async bullmq(side, app) {
      const queue = side.queue();
      side.work(queue, (job) => app.run(job.data));
      await queue.add('mail', 'first', { jobId: 'receipt' });
      await side.reach(queue, 'completed', 1);
      await queue.add('mail', 'again', { jobId: 'receipt' });
      const started = await app.starts(1);
      await queue.remove('receipt');
      await queue.add('mail', 'after the removal', { jobId: 'receipt' });
      const afterRemoval = (await app.starts(2)).length;
      await queue.add('mail', 'old', { jobId: 'reminder', delay: HOUR_MS });
      await queue.remove('reminder');
      await queue.add('mail', 'moved', { jobId: 'reminder' });
      const isFreedByCancel = (await queue.getJob('reminder'))?.data === 'moved';
      return { started, afterRemoval, isFreedByCancel, moved: (await app.starts(3)).slice(2) };
    },
    async logdrive(side, app) {
      const queue = await side.queue();
      const add = (value: string) => queue.enqueue({ value, name: 'receipt', keepNameMs: HOUR_MS });
      queue.work((job) => app.run(job.value));
      const { id } = await add('first');
      await side.reach(queue, 'completed', 1);
      await add('again');
      const started = await app.starts(1);
      await queue.removeCompletedJobs({ job: id });
      await add('after the removal');
      const afterRemoval = (await app.starts(1)).length;
      const reminder = { name: 'reminder', keepNameMs: HOUR_MS };
      await queue.enqueue({ ...reminder, value: 'old', afterMs: HOUR_MS });
      await queue.dropJobs({ name: 'reminder', state: 'postponed' });
      const { isNew: isFreedByCancel } = await queue.enqueue({ ...reminder, value: 'ignored' });
      await queue.enqueue({ ...reminder, value: 'moved', replace: true });
      return { started, afterRemoval, isFreedByCancel, moved: (await app.starts(2)).slice(1) };
    },
    same: { started: ['first'], moved: ['moved'] },
    differs: { afterRemoval: { bullmq: 2, logdrive: 1 }, isFreedByCancel: { bullmq: true, logdrive: false } },
  },

  Throttling: {
    async bullmq(side, app) {
      const queue = side.queue();
      const add = (data: string, id: string, ttl: number) => queue.add('sync', data, { deduplication: { id, ttl } });
      await add('first', 'long', HOUR_MS);
      const worker = side.work(queue, (job) => app.run(job.data));
      await side.reach(queue, 'completed', 1);
      await add('again', 'long', HOUR_MS);
      const started = await app.starts(1);
      await worker.close();
      await add('waiting', 'short', 20);
      await sleep(50);
      await add('later', 'short', 20);
      return { started, waiting: (await queue.getJobCounts()).waiting };
    },
    async logdrive(side, app) {
      const queue = await side.queue();
      const add = (value: string, name: string, keepNameMs: number) => queue.enqueue({ value, name, keepNameMs });
      await add('first', 'long', HOUR_MS);
      const worker = queue.work((job) => app.run(job.value));
      await side.reach(queue, 'completed', 1);
      await add('again', 'long', HOUR_MS);
      const started = await app.starts(1);
      await worker.drain();
      await add('waiting', 'short', 20);
      await sleep(50);
      await add('later', 'short', 20);
      return { started, waiting: (await queue.counts()).waiting };
    },
    same: { started: ['first'] },
    differs: { waiting: { bullmq: 2, logdrive: 1 } },
  },

  Debouncing: {
    async bullmq(side, app) {
      const queue = side.queue();
      side.work(queue, (job) => app.run(job.data));
      for (const [version, delay] of [HOUR_MS, HOUR_MS, 50].entries()) {
        const deduplication = { id: 'page', ttl: delay, extend: true, replace: true };
        await queue.add('index', version, { delay, deduplication });
      }
      return { started: await app.starts(1), delayed: (await queue.getJobCounts()).delayed };
    },
    async logdrive(side, app) {
      const queue = await side.queue();
      queue.work((job) => app.run(job.value));
      for (const [value, afterMs] of [HOUR_MS, HOUR_MS, 50].entries()) {
        await queue.enqueue({ value, name: 'page', afterMs, replace: true });
      }
      return { started: await app.starts(1), delayed: (await queue.counts()).postponed };
    },
    same: { started: [2], delayed: 0 },
  },

  Priorities: {
    async bullmq(side, app) {
      const queue = side.queue();
      for (const priority of [2, 1, undefined, 3]) await queue.add('mail', priority ?? 'none', { priority });
      side.work(queue, (job) => app.run(job.data));
      return { order: await app.starts(4), large: await outcomeOf(queue.add('mail', 0, { priority: 32 })) };
    },
    async logdrive(side, app) {
      const queue = await side.queue();
      for (const priority of [2, 1, undefined, 3]) await queue.enqueue({ value: priority ?? 'none', priority });
      queue.work((job) => app.run(job.value), { concurrency: 1 });
      return { order: await app.starts(4), large: await outcomeOf(queue.enqueue({ value: 0, priority: 32 })) };
    },
    same: {},
    differs: {
      order: { bullmq: ['none', 1, 2, 3], logdrive: [3, 2, 1, 'none'] },
      large: { bullmq: 'accepted', logdrive: 'refused' },
    },
  },

  'Last in, first out': {
    async bullmq(side, app) {
      const queue = side.queue();
      await queue.add('mail', 'ordinary');
      for (const data of ['older', 'newer']) await queue.add('mail', data, { lifo: true });
      side.work(queue, (job) => app.run(job.data));
      const order = await app.starts(3);
      return { last: order.pop(), order };
    },
    async logdrive(side, app) {
      const queue = await side.queue();
      await queue.enqueue({ value: 'ordinary' });
      for (const value of ['older', 'newer']) await queue.enqueue({ value, priority: 1 });
      queue.work((job) => app.run(job.value), { concurrency: 1 });
      const order = await app.starts(3);
      return { last: order.pop(), order };
    },
    same: { last: 'ordinary' },
    differs: { order: { bullmq: ['newer', 'older'], logdrive: ['older', 'newer'] } },
  },

  Cron: {
    async bullmq(side, app) {
      const queue = side.queue();
      side.work(queue, (job) => app.run(job.data));
      await queue.upsertJobScheduler('report', { pattern: '* * * * * *' }, { data: 'report' });
      const started = (await app.starts(2)).slice(0, 2);
      await queue.upsertJobScheduler('new-year', { pattern: '0 3 1 7 *', tz: 'Asia/Tokyo' });
      await queue.upsertJobScheduler('new-year', { pattern: '0 3 1 1 *', tz: 'Europe/Berlin' });
      await queue.removeJobScheduler('report');
      const listed = await queue.getJobSchedulers();

      moveToTokyo();
      const others = [side.queue({}, 'bills'), side.queue({}, 'digests')];
      for (const other of others) await other.upsertJobScheduler('ann', { pattern: NOON_IN_JULY });
      const yearly = (await Promise.all(others.map((other) => other.getJobSchedulers()))).flat();
      const utcHour = new Date(yearly[0]!.next).getUTCHours();

      const polls = side.queue({}, 'polls');
      await polls.upsertJobScheduler('poll', { pattern: '* * * * * *' });
      await sleep(3_000);
      const { waiting, delayed } = await polls.getJobCounts();
      return {
        started,
        listed: listed.map(({ key, next }) => [key, new Date(next).toISOString().slice(5, 16)]),
        asAdvised: { schedules: yearly.length, utcHour, backlog: waiting! + delayed! },
        schedulesOfOneName: yearly.length,
        utcHour,
        pilesUp: waiting! + delayed! > 1,
        colon: await outcomeOf(queue.upsertJobScheduler('digest:42', { pattern: NOON_IN_JULY })),
      };
    },
    async logdrive(side, app) {
      const queue = await side.queue();
      const job = { topic: queue, value: 'report' };
      const { admin } = side.client;
      queue.work((job) => app.run(job.value));
      await admin.storeSchedule('report', { cron: '* * * * * *' }, job);
      const started = (await app.starts(2)).slice(0, 2);
      await admin.storeSchedule('new-year', { cron: '0 3 1 7 *', timeZone: 'Asia/Tokyo' }, job);
      await admin.storeSchedule('new-year', { cron: '0 3 1 1 *', timeZone: 'Europe/Berlin' }, job);
      await admin.deleteSchedule('report');
      const listed = await collect(admin.listSchedules());

      moveToTokyo();
      const { timeZone } = Intl.DateTimeFormat().resolvedOptions();
      for (const name of ['bills', 'digests']) {
        const record = { topic: await side.queue({}, name), value: 1 };
        await admin.storeSchedule('ann', { cron: NOON_IN_JULY }, record);
        await admin.storeSchedule(`${name}.ann`, { cron: NOON_IN_JULY, timeZone }, record);
      }
      const all = await collect(admin.listSchedules());
      const plain = all.filter(({ name }) => name === 'ann');
      const prefixed = all.filter(({ name }) => name.endsWith('.ann'));

      const backlogOf = async (polls: string, options: object): Promise<number> => {
        const topic = await side.queue({}, polls);
        await admin.storeSchedule(polls, { cron: '* * * * * *', maxRuns: 3 }, { topic, value: 1, ...options });
        await eventually(async () => (await admin.describeSchedule(polls)).status === 'finished', { what: '3 runs' });
        return (await topic.counts()).waiting;
      };
      const [unnamed, backlog] = await Promise.all([backlogOf('unnamed', {}), backlogOf('named', { name: 'poll' })]);
      return {
        started,
        listed: listed.map(({ name, nextMs }) => [name, new Date(nextMs!).toISOString().slice(5, 16)]),
        asAdvised: { schedules: prefixed.length, utcHour: new Date(prefixed[0]!.nextMs!).getUTCHours(), backlog },
        schedulesOfOneName: plain.length,
        utcHour: new Date(plain[0]!.nextMs!).getUTCHours(),
        pilesUp: unnamed > 1,
        colon: await outcomeOf(admin.storeSchedule('digest:42', { cron: NOON_IN_JULY }, job)),
      };
    },
    same: {
      started: ['report', 'report'],
      listed: [['new-year', '01-01T02:00']],
      asAdvised: { schedules: 2, utcHour: 3, backlog: 1 },
    },
    differs: {
      schedulesOfOneName: { bullmq: 2, logdrive: 1 },
      utcHour: { bullmq: 3, logdrive: 12 },
      pilesUp: { bullmq: false, logdrive: true },
      colon: { bullmq: 'accepted', logdrive: 'refused' },
    },
  },

  'A schedule that outlives its creator': {
    async bullmq(side, app) {
      const creator = side.queue();
      await creator.upsertJobScheduler('limited', { every: 1_000, limit: 2 }, { data: 'limited' });
      await creator.upsertJobScheduler('hourly', { every: HOUR_MS }, { data: 'hourly' });
      await creator.close();
      side.work(side.queue(), (job) => app.run(job.data));
      await app.starts(3);
      await sleep(1_100);
      const runs = (value: string): number => app.started.filter((one) => one === value).length;
      return { limited: runs('limited'), hourly: runs('hourly') };
    },
    async logdrive(side, app) {
      const queue = await side.queue();
      const creator = side.broker.client();
      const topic = await creator.queue('jobs');
      await creator.admin.storeSchedule('limited', { everyMs: 1_000, maxRuns: 2 }, { topic, value: 'limited' });
      await creator.admin.storeSchedule('hourly', { everyMs: HOUR_MS }, { topic, value: 'hourly' });
      await creator.close();
      queue.work((job) => app.run(job.value));
      await app.starts(2);
      await sleep(1_100);
      const runs = (value: string): number => app.started.filter((one) => one === value).length;
      return { limited: runs('limited'), hourly: runs('hourly') };
    },
    same: { limited: 2 },
    differs: { hourly: { bullmq: 1, logdrive: 0 } },
  },
};
