/**
 * The comparison with Redis on three real nodes, through seeded kills with SIGKILL. It stands in for the simulator,
 * which BullMQ cannot join: it uses the global timers, clock and random ids, and has no way to replace them.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { Prng } from '../../../src/tools/crash-lab/prng.ts';
import { ExampleProcess } from '../../processes/support/example-process.ts';
import { TestCluster } from '../../processes/support/test-cluster.ts';
import { amount, firstSeed } from '../../support/amount.ts';
import { startApp } from '../apps/start.ts';
import { compareSeed } from './sequences.ts';
import { type Side, startSides } from './sides.ts';

const SEEDS = Array.from({ length: amount(1, 10) }, (_, at) => firstSeed() + at);
const WORKER = 'test/bullmq/oracle/dying-worker.mjs';
const STEPS_PER_KILL = 20;
const JOBS = 20;
const JOBS_PER_KILL = 10;

test.for(SEEDS)('seed %i: calls have the same effects while leaders are killed', async (seed, context) => {
  await using cluster = await TestCluster.create({ nodes: 3 });
  const random = new Prng(seed);
  let step = random.below(STEPS_PER_KILL);
  await compareSeed(await startSides(context, cluster.servers), seed, (queue, call) => {
    step += 1;
    return step % STEPS_PER_KILL === 0 ? killLeaderDuring(call, cluster, queue, random) : call();
  });
});

test.for(SEEDS)('seed %i: jobs end the same while workers and leaders are killed', async (seed, context) => {
  await using cluster = await TestCluster.create({ nodes: 3 });
  const { redis, logdrive } = await startSides(context, cluster.servers);
  const random = new Prng(seed);
  const [expected, actual] = await Promise.all([
    runJobs(redis, seed, async () => new ExampleProcess(WORKER, { REDIS_PORT: `${redis.connection.port}` })),
    runJobs(
      logdrive,
      seed,
      () => startApp(WORKER, cluster.servers),
      (call) => killLeaderDuring(call, cluster, 'mails', random),
    ),
  ]);
  expect(expected).toHaveLength(JOBS);
  expect(actual).toEqual(expected);
});

/** The node stays down until the next kill. */
async function killLeaderDuring<T>(
  call: () => Promise<T>,
  cluster: TestCluster,
  queue: string,
  random: Prng,
): Promise<T> {
  await cluster.start();
  const leader = await cluster.leaderOf(`bull.${queue}${random.pick(['', '', '.steps', '.state', '.events'])}`);
  const [result] = await Promise.all([call(), sleep(random.below(8)).then(() => leader.kill())]);
  return result;
}

/** Keeps two workers running until no job is left. @returns the ends of the jobs, which no number of stalls changes. */
async function runJobs(
  side: Side,
  seed: number,
  start: () => Promise<ExampleProcess>,
  withFault = (call: () => Promise<unknown>) => call(),
): Promise<unknown[]> {
  await using app = side.open('mails');
  const random = new Prng(seed);
  const workers = new Set<ExampleProcess>();
  const signals = new Set<unknown>();
  for (let first = 0; first < JOBS; first += JOBS_PER_KILL) {
    const deadly = random.below(JOBS_PER_KILL);
    const jobs = Array.from({ length: JOBS_PER_KILL }, (_, at) => {
      const actions = at === deadly ? ['die', 'die soon'] : ['throw', 'postpone'];
      const plan = [random.pick(actions), random.pick(['throw', 'postpone']), random.pick(['return', 'give up'])];
      const name = `j${first + at}`;
      const identity = random.pick([{}, { jobId: name }, { deduplication: { id: name } }]);
      return { name, data: { plan, begun: 0 }, opts: { ...identity, attempts: 1_000, backoff: random.pick([0, 20]) } };
    });
    await withFault(() => app.queue.addBulk(jobs));
    while ((await app.queue.getJobCountByTypes('waiting', 'delayed', 'active')) > 0) {
      await sleep(100);
      if (workers.size === 2) continue;
      expect([...signals].filter((signal) => signal !== 'SIGKILL')).toEqual([]);
      const worker = await start();
      workers.add(worker);
      void worker.ended.then(([, signal]) => {
        signals.add(signal);
        workers.delete(worker);
      });
    }
  }
  expect([...signals]).toEqual(['SIGKILL']);
  const ends = [
    ...(await app.queue.getCompleted()).map(({ name, data, returnvalue }) => ({ name, data, returnvalue })),
    ...(await app.queue.getFailed()).map(({ name, data, failedReason }) => ({ name, data, failedReason })),
  ];
  return ends.sort((a, b) => a.name.localeCompare(b.name));
}
