/**
 * A worker with a free handler for every job serves a queue with limits. Some jobs run or stay postponed until the end,
 * and hold back others. Once the faults are over, a job without a blocker must reach the worker, and each remaining
 * blocker must follow from the states of the other jobs.
 */
import type { QueueSpec } from '../../../src/client/admin/admin.ts';
import { utf8 } from '../../../src/client/records/codec.ts';
import type { JobInfo } from '../../../src/protocol/index.ts';
import type { SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import { SESSION_MS } from '../groups/members.ts';
import type { Workload } from '../workloads/workload.ts';
import { listOf, none, settle, untilOver } from './settling.ts';

type Limits = Pick<QueueSpec, 'order' | 'perKey' | 'concurrency' | 'ratePerSecond' | 'ratePerKey'>;

const TOPIC = 'held';
const QUEUE = 'limited';
const JOBS = 16;
const DAY_MS = 24 * 3_600_000;
const KEYS = ['a', 'b', 'c', undefined];
const BEHAVIORS = ['complete', 'complete', 'fail once', 'fail once', 'keep running', 'postpone'];
const LIMITS: readonly Limits[] = [
  { order: 'key' },
  { order: 'key', ratePerSecond: 10 },
  { order: 'key', concurrency: 2 },
  { perKey: 1 },
  { perKey: 2, ratePerKey: 5 },
  { concurrency: 2 },
];

export const HELD_JOBS: Workload = {
  name: 'held-jobs',
  chance: 0.03,
  create: () => ({ run: holdJobs }),
};

async function holdJobs(it: SimClient): Promise<void> {
  const { random, sdk, world } = it;
  const limits = random.pick(LIMITS);
  const settings = { holdMs: SESSION_MS, maxDeliveries: 1_000, backoffMs: [200], ...limits };
  await retry(it, [], () => sdk.admin.ensureTopic({ name: TOPIC }));
  await retry(it, [], () => sdk.admin.ensureQueue({ topic: TOPIC, name: QUEUE, ...settings }));
  const topic = sdk.topic(TOPIC, utf8);
  let isChecked = false;
  const worker = topic.queue(QUEUE).work(
    async (job) => {
      if (job.value === 'postpone') await job.postpone({ afterMs: DAY_MS }).catch(none);
      if (job.value === 'fail once' && job.deliveries === 1) await job.retry().catch(none);
      while (job.value === 'keep running' && !isChecked && !job.signal.aborted) await it.sleep(100);
    },
    { concurrency: 2 * JOBS },
  );
  for (let made = 0; made < JOBS; made += 1) {
    if (!world.isHealed) await it.sleep(random.below(600));
    await topic.append({ key: random.pick(KEYS), value: random.pick(BEHAVIORS) }).catch(none);
  }
  await untilOver(it);
  await settle(it, () => problemOf(it, limits).catch((error) => none(error) ?? `the jobs cannot be read: ${error}`));
  isChecked = true;
  await worker.drain().catch(none);
}

async function problemOf(it: SimClient, { order, perKey, concurrency }: Limits): Promise<string | undefined> {
  const { admin } = it.sdk;
  const jobs = await listOf(admin.listJobs(TOPIC, QUEUE));
  const running = jobs.filter(({ state }) => state === 'running');
  for (const { job, key, offset } of jobs.filter(({ state }) => state === 'waiting')) {
    const { waitsFor } = await admin.getJob(TOPIC, QUEUE, job);
    const { blockedBy, behind } = waitsFor?.kind === 'worker' ? waitsFor : {};
    if (blockedBy === undefined) return `job ${job} has no blocker, but does not reach the free worker`;
    const hasKey = (other: JobInfo): boolean => key !== undefined && other.key === key;
    const front = jobs.find((other) => other.job === behind);
    const isJustified =
      (blockedBy === 'order' && order !== undefined && front !== undefined && hasKey(front) && front.offset < offset) ||
      (blockedBy === 'per-key' && running.filter(hasKey).length === perKey) ||
      (blockedBy === 'concurrency' && running.length === concurrency);
    if (!isJustified) return `job ${job} is held without a cause: ${JSON.stringify(waitsFor)}`;
    it.count(`job held by ${blockedBy}`);
  }
  return undefined;
}
