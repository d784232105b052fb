/** Running workers on many queues in one process. The events of a job depend only on its plan, not on its worker. */
import { DelayedError, type Job, UnrecoverableError } from 'bullmq';
import { Prng } from '../../../src/tools/crash-lab/prng.ts';
import { type Application, HOUR_MS, LOCK_MS } from '../scenarios/application.ts';
import { byJob, catchUp, outcomeOf, recordEvents } from './driver.ts';
import type { Side } from './sides.ts';

const ACTIONS = ['return', 'throw', 'throw', 'give up', 'postpone'] as const;
type Plan = (typeof ACTIONS)[number][];

/** @returns the results, the events and the counts of each queue. */
export async function runFleet(side: Side, seed: number, queues: number): Promise<unknown[]> {
  const apps = Array.from({ length: queues }, (_, at) => side.open(`fleet-${at}`));
  try {
    return await Promise.all(apps.map((app, at) => runQueue(app, new Prng(seed * queues + at))));
  } finally {
    await Promise.all(apps.map((app) => app[Symbol.asyncDispose]()));
  }
}

async function runQueue(app: Application, random: Prng): Promise<unknown> {
  const inAnyForm = (value: number): number => random.pick([value, String(value)]) as number;
  const listener = app.events();
  const events = recordEvents(listener);
  const jobs = await app.queue.addBulk(
    ['a', 'b', 'c', 'd'].map((jobId) => ({
      name: jobId,
      data: [random.pick(ACTIONS), random.pick(ACTIONS)],
      opts: { jobId, attempts: inAnyForm(1 + random.below(3)), priority: random.below(3) },
    })),
  );
  // A promotion is an event on both back ends, unlike the end of a delay.
  const promotions: Promise<void>[] = [];
  // After a failed promotion, the job stays delayed for an hour.
  const failedPromotion = new Promise<never>((_, reject) => {
    listener.on('delayed', ({ jobId }) => {
      const promotion = jobs.find(({ id }) => id === jobId)!.promote();
      promotions.push(promotion);
      promotion.catch(reject);
    });
  });
  const limits = random.chance(0.3) ? { limiter: { max: inAnyForm(1_000), duration: inAnyForm(HOUR_MS) } } : {};
  const workers = Array.from({ length: 1 + random.below(3) }, () =>
    app.worker(followPlan, { ...limits, concurrency: 1 + random.below(3), lockDuration: inAnyForm(LOCK_MS) }),
  );
  const finishing = Promise.all(jobs.map((job) => outcomeOf(() => job.waitUntilFinished(listener))));
  const results = await Promise.race([finishing, failedPromotion]);
  await Promise.all([...promotions, ...workers.map((worker) => worker.close())]);
  await catchUp(app, listener);
  const untimed = events.map(({ delay: _, ...fields }) => fields);
  return { results, events: byJob(untimed), counts: await app.queue.getJobCounts() };
}

async function followPlan(job: Job<Plan>, token?: string): Promise<unknown> {
  const [action, ...rest] = job.data;
  await job.updateData(rest);
  await job.updateProgress(job.attemptsStarted);
  if (action === 'throw') throw new Error(`failure ${job.attemptsMade}`);
  if (action === 'give up') throw new UnrecoverableError('hopeless');
  if (action !== 'postpone') return [job.queueName, job.name, job.attemptsMade];
  await job.moveToDelayed(Date.now() + HOUR_MS, token);
  throw new DelayedError();
}
