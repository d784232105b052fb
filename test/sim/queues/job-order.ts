/**
 * One handler works off a backlog in one partition. Most jobs are so fast that the worker prefetches, and some so slow
 * that it returns what it has prefetched. Neither may show in the order in which the jobs start.
 */
import { utf8 } from '../../../src/client/records/codec.ts';
import type { SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import { Violation } from '../invariants/view.ts';
import type { Workload } from '../workloads/workload.ts';
import { disorderOf, type StartedJob } from './order-oracle.ts';
import { none, settleDelayed, untilOver } from './settling.ts';

const QUEUE = 'update';
const JOBS = 60;
const SLOW_MS = 600;
/** An election after the faults is a failure too, so a wrong order counts only if it is repeated. */
const BACKLOGS_MAX = 2;
const KEY_SETTINGS = [{}, { order: 'key' }, { perKey: 1 }, { perKey: 2 }, { share: 'key' }] as const;

export const JOB_ORDER: Workload = {
  name: 'job-order',
  chance: 0.04,
  settleMs: 90_000,
  create: () => ({ run }),
};

type KeySettings = (typeof KEY_SETTINGS)[number];

async function run(it: SimClient): Promise<void> {
  const settings = it.random.pick(KEY_SETTINGS);
  await untilOver(it);
  const problems: string[] = [];
  while (problems.length < BACKLOGS_MAX) {
    const started = await workOffBacklog(it, `backlog-${problems.length}`, settings);
    const problem = disorderOf(started, Object.keys(settings).length > 0);
    if (problem === undefined) return;
    problems.push(problem);
    it.count('serial backlog out of order');
  }
  throw new Violation(`with one handler and the settings ${JSON.stringify(settings)}, ${problems.join(', and ')}`);
}

async function workOffBacklog(it: SimClient, name: string, settings: KeySettings): Promise<readonly StartedJob[]> {
  const { sdk, random } = it;
  await retry(it, [], () => sdk.admin.ensureTopic({ name, partitions: 1 }));
  await retry(it, [], () => sdk.admin.ensureQueue({ topic: name, name: QUEUE, deadLetters: false, ...settings }));
  const topic = sdk.topic(name, utf8);
  const jobs = Array.from({ length: JOBS }, (_, at) => ({
    key: `user-${random.below(6)}`,
    value: `${at}`,
    priority: random.pick([0, 0, 0, 0, 1, 31]),
  }));
  await retry(it, [], () => topic.enqueue(jobs));
  const started: StartedJob[] = [];
  const waiting = new Set(jobs.map(({ value }) => value));
  const worker = topic.queue(QUEUE).work(
    async ({ offset, value }) => {
      const { key, priority } = jobs[Number(value)]!;
      started.push({ offset, key, priority });
      if (random.chance(0.04)) await it.sleep(SLOW_MS);
      waiting.delete(String(value));
    },
    { concurrency: 1 },
  );
  await settleDelayed(it, () => (waiting.size > 0 ? `one handler has not run ${waiting.size} jobs` : undefined));
  await worker.drain().catch(none);
  return started;
}
