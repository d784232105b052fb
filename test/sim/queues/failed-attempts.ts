/** Jobs fail until they are dead, during the faults and afterward, while an operator reads their attempts. */
import { utf8 } from '../../../src/client/records/codec.ts';
import type { ExportedJob } from '../../../src/protocol/index.ts';
import type { SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import { SESSION_MS } from '../groups/members.ts';
import type { Workload, WorkloadContext } from '../workloads/workload.ts';
import { AttemptOracle } from './attempt-oracle.ts';
import { none, settleDelayed, untilOver } from './settling.ts';

const TOPIC = 'failing';
const QUEUE = 'charges';
/** An export has the attempts of up to 256 jobs, and 10 of each. */
const JOBS_MAX = 100;
const SETTINGS = { holdMs: SESSION_MS, maxDeliveries: 3, backoffMs: [50] };

export const FAILED_ATTEMPTS: Workload = {
  name: 'failed-attempts',
  chance: 0.04,
  // This overrides the short retention of `kept-jobs`.
  options: () => ({ attemptsRetention: { maxAgeMs: 14 * 86_400_000, maxBytes: 1024 ** 3 } }),
  create: (context) => ({ run: (it) => failJobs(it, context) }),
};

async function failJobs(it: SimClient, { fail }: WorkloadContext): Promise<void> {
  const { random, sdk, world } = it;
  const oracle = new AttemptOracle(fail);
  await retry(it, [], () => sdk.admin.ensureTopic({ name: TOPIC, partitions: 1 }));
  await retry(it, [], () => sdk.admin.ensureQueue({ topic: TOPIC, name: QUEUE, ...SETTINGS }));
  const topic = sdk.topic(TOPIC, utf8);
  const worker = topic.queue(QUEUE).work(async (job) => {
    const reason = oracle.failed(job.offset, job.deliveries);
    if (!world.isOver) throw new Error(reason);
    await job.retry({ reason }).then(() => oracle.mustBeStored(reason), none);
  });
  const read = async (): Promise<readonly ExportedJob[] | undefined> => {
    const page = await sdk.admin.run('exportJobs', { topic: TOPIC, queue: QUEUE, partition: 0 }).catch(none);
    for (const { offset, attempts = [] } of page?.jobs ?? []) oracle.read(offset, attempts);
    return page?.jobs;
  };
  for (let jobs = 0; !world.isHealed && jobs < JOBS_MAX; jobs += 1) {
    await it.sleep(random.below(300));
    await topic.append({ value: 'charge' }).catch(none);
    if (random.chance(0.1)) await read();
  }
  await untilOver(it);
  let last = 0;
  await retry(it, [], async () => {
    last = (await topic.append({ value: 'last' })).offset ?? 0;
  });
  await settleDelayed(it, async () => {
    const jobs = (await read()) ?? [];
    const isOver = jobs.length > last && jobs.every(({ state }) => state === 'dead');
    if (!isOver) return 'some jobs are not dead';
    return jobs.map(({ offset, attempts = [] }) => oracle.missing(offset, attempts)).find(Boolean);
  });
  await worker.drain().catch(none);
}
