/** A BullMQ application runs for a year without an operator. It works once a week, and the clock leaps in between. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { type Job, type JobsOptions, Queue, setDefaultBackendFactory, Worker } from 'bullmq';
import { expect, onTestFinished, test } from 'vitest';
import { createBackendFactory } from '../../src/bullmq/index.ts';
import { eventually } from '../support/eventually.ts';
import { AgingNode, type Usage } from '../year/support/aging-node.ts';
import { growthOf } from '../year/support/growth.ts';

const DAY_MS = 86_400_000;
const WEEK_MS = 7 * DAY_MS;
const WEEKS = 52;
/** All retentions have passed by this week. */
const SETTLED_WEEK = 18;
const MIDDLE_WEEK = 35;
/** Counting rows takes seconds. These weeks are equally far from the worker's last restart. */
const COUNTED_WEEKS = [31, 35, 47, 51];
/**
 * One segment is a sixth of this size, so a week's delay of a trim moves the peak by more than the margin. Its sums
 * over both periods, which are equally long, show a steady growth just as well.
 */
const SUMMED = 'bull.shop.steps: segment bytes';
const OPTIONS = { connection: {} };

/** The options of each week's jobs, by their names. */
function jobsOf(week: number): Readonly<Record<string, JobsOptions>> {
  return {
    kept: {},
    removed: { removeOnComplete: true },
    counted: { removeOnComplete: 20 },
    'same id': { jobId: 'sync', removeOnComplete: true },
    'new id': { jobId: `order-${week}` },
    deduplicated: { deduplication: { id: `cart-${week}` } },
    throttled: { deduplication: { id: `mail-${week}`, ttl: DAY_MS } },
    prioritized: { priority: 3 },
    delayed: { delay: DAY_MS },
    retried: { attempts: 2, backoff: 100, removeOnComplete: true },
    'failed and kept': { jobId: `refund-${week}`, removeOnFail: 3 },
    'failed and removed': { removeOnFail: true },
  };
}

test('every job runs once, no scheduler ends, and storage stops growing', async () => {
  await using node = await AgingNode.start();
  const { now } = Date;
  Date.now = () => node.nowMs;
  onTestFinished(() => void Object.assign(Date, { now }));
  setDefaultBackendFactory(createBackendFactory(node.client));
  const errors: Error[] = [];
  const runs: Record<string, unknown[]> = {};
  const process = async (job: Job): Promise<string> => {
    await job.updateProgress(50);
    await job.log('halfway');
    if (job.name === 'retried' && job.attemptsMade === 0) throw new Error('busy');
    runs[job.name] = [...(runs[job.name] ?? []), job.data.week];
    if (job.name.startsWith('failed')) throw new Error('declined');
    return 'done';
  };
  const deploy = (): Worker =>
    new Worker('shop', process, { ...OPTIONS, concurrency: 4, metrics: { maxDataPoints: 10 } }).on('error', (error) =>
      errors.push(error),
    );
  const queue = new Queue('shop', OPTIONS).on('error', (error) => errors.push(error));
  const finishWork = async (): Promise<void> => {
    const isIdle = async (): Promise<boolean> =>
      (await queue.getJobCountByTypes('waiting', 'prioritized', 'active')) === 0;
    await eventually(isIdle, { what: 'the jobs of the week', pollMs: 200 });
    // Retries and removals follow within a second.
    await sleep(1_500);
  };

  await queue.upsertJobScheduler('interval', { every: WEEK_MS }, { opts: { removeOnComplete: true } });
  await queue.upsertJobScheduler('cron', { pattern: '0 3 * * *', tz: 'Europe/Berlin' });
  await queue.upsertJobScheduler('failed cron', { pattern: '0 4 * * *' }, { opts: { removeOnFail: true } });
  await queue.upsertJobScheduler('rare', { every: 25 * WEEK_MS });
  const reminder = await queue.add('reminder', { week: 0 }, { jobId: 'reminder', delay: WEEKS * WEEK_MS });
  await reminder.updateData({ week: WEEKS });
  let worker = deploy();
  const peaks: [Usage, Usage] = [new Map(), new Map()];
  const weeks = Array.from({ length: WEEKS }, (_, at) => at + 1);
  for (const week of weeks) {
    for (const [name, options] of Object.entries(jobsOf(week))) await queue.add(name, { week }, options);
    await queue.upsertJobScheduler(`trial-${week}`, { every: WEEK_MS, startDate: Date.now() + 2 * WEEK_MS });
    // An id stays taken until its job is removed, even if the job's data has expired.
    await queue.remove(`order-${week - 10}`);
    await queue.removeJobScheduler(`trial-${week - 1}`);
    await finishWork();
    if (week % 4 === 0) await worker.close();
    await node.advance(WEEK_MS);
    if (week % 4 === 0) worker = deploy();
    await finishWork();
    if (week <= SETTLED_WEEK) continue;
    const peak = peaks[week <= MIDDLE_WEEK ? 0 : 1];
    const usage = [...(await node.storage()), ...(COUNTED_WEEKS.includes(week) ? node.memory() : [])];
    for (const [what, amount] of usage) {
      const before = peak.get(what) ?? 0;
      peak.set(what, what === SUMMED ? before + amount : Math.max(before, amount));
    }
  }
  const schedulers = (await queue.getJobSchedulers()).filter(({ next = 0 }) => next > Date.now()).map(({ key }) => key);
  await Promise.all([worker.close(), queue.close()]);

  expect.soft(errors).toEqual([]);
  // The count extends the retention, which must settle early.
  const { retention } = await node.client.admin.describeTopic('bull.shop.steps');
  expect.soft(retention.streamIdleMs).toBeLessThan((SETTLED_WEEK / 2) * WEEK_MS);
  expect.soft(growthOf(...peaks)).toEqual([]);
  expect.soft(schedulers.sort()).toEqual(['cron', 'failed cron', 'interval', 'rare', `trial-${WEEKS}`]);
  const { interval, cron, 'failed cron': failedCron, rare, ...added } = runs;
  expect.soft([interval, cron, failedCron, rare].map((each) => each?.length)).toEqual([WEEKS + 1, WEEKS, WEEKS, 3]);
  expect(added).toEqual({
    ...Object.fromEntries(Object.keys(jobsOf(0)).map((name) => [name, weeks])),
    reminder: [WEEKS],
  });
});
