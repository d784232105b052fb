/** One BullMQ application on logdrive and on Redis, in turns: the CPU time that it and its server spend per job. */
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { createRequire } from 'node:module';
import { BenchCluster, durabilityOf } from '../bench-cluster.ts';
import type { Load } from '../bullmq/application.ts';
import { ratioOf } from '../peers/ratios.ts';
import { missingRedis, startRedis } from '../peers/redis.ts';
import { type ProcessSample, sampleProcess } from '../process-use.ts';
import { type Figure, figureOf, type Ratio } from '../result.ts';
import { type BenchContext, defineScenario, type Scenario } from '../scenario.ts';
import { turns } from '../turns.ts';

const APPLICATION = new URL('../bullmq/application.js', import.meta.url);
const REGISTER = 'logdrive/bullmq/register';
const RATIO_TARGET = 3;
/** A run gets this many times the jobs that would fill its time at the previous rate. */
const JOBS_MARGIN = 1.1;

/** Times per job, in ms. */
export type Cost = Readonly<Record<'application' | 'server' | 'elapsed', number>>;

export const bullmq: Scenario = defineScenario({
  name: 'bullmq',
  description: 'CPU time per job of BullMQ on one node, compared with BullMQ on Redis.',
  options: {
    jobs: { default: 5_000, least: 1_000, description: 'minimum jobs per repeat; the serial loads have fewer' },
    seconds: { default: 0, least: 0, description: 'minimum duration of a repeat' },
    repeats: { default: 3, least: 1, description: 'repeats, after one that is not counted' },
  },
  async run(context, { jobs, seconds, repeats }) {
    for (const missing of missingRedis()) throw new Error(`this scenario needs ${missing}`);
    const cluster = await BenchCluster.start(context, { nodes: 1 });
    const redis = await startRedis(context, context.dir, 'everysec');
    const { port } = redis.settings;
    const onLogdrive = startApplication(context, port, () => cluster.nodes[0]!.sample(), cluster.servers[0]);
    const onRedis = startApplication(context, port, async () => (await redis.look())[0]!.sample);
    const serial = { jobs: Math.ceil(jobs / 5), producers: 1, batch: 1, concurrency: 1 };
    const loads: readonly Load[] = [
      { name: 'addBulk(), concurrency 50', jobs, producers: 1, batch: 500, concurrency: 50 },
      { name: '10 producers, concurrency 10', jobs, producers: 10, batch: 1, concurrency: 10 },
      { name: '1 producer, concurrency 1', ...serial },
      { name: 'one job at a time', ...serial, jobs: Math.ceil(jobs / 20), awaitsJobs: true },
    ];
    const figures: Figure[] = [];
    const ratios: Ratio[] = [];
    const { version } = createRequire(import.meta.url)('bullmq/package.json') as { readonly version: string };
    for (const load of loads) {
      const costs = { logdrive: [] as Cost[], Redis: [] as Cost[] };
      const windows = { logdrive: windowsOf(onLogdrive, load, seconds), Redis: windowsOf(onRedis, load, seconds) };
      for (const { side, isCounted } of turns(['logdrive', 'Redis'] as const, repeats)) {
        const cost = await windows[side]();
        context.log(`${load.name}, on ${side}${isCounted ? '' : ', warm-up'}: ${textOf(cost)}`);
        if (isCounted) costs[side].push(cost);
      }
      for (const [system, each] of Object.entries(costs)) {
        const [name, rates] = [`${load.name}, on ${system}`, each.map(rateOf)];
        figures.push(figureOf({ name: `${name}: CPU time per job`, unit: 'ms', better: 'lower' }, each.map(cpuOf)));
        figures.push(figureOf({ name: `${name}: rate`, unit: 'jobs/s', better: 'higher' }, rates));
      }
      const pairsOf = (read: (cost: Cost) => number) => ({
        peer: redis.label,
        client: `BullMQ ${version}`,
        logdrive: costs.logdrive.map(read),
        theirs: costs.Redis.map(read),
      });
      const cpu = {
        name: `${load.name}: CPU time per job`,
        unit: 'ms',
        better: 'lower',
        target: RATIO_TARGET,
      } as const;
      ratios.push(
        ratioOf({ spec: { name: `${load.name}: rate`, unit: 'jobs/s', better: 'higher' }, ...pairsOf(rateOf) }),
        ratioOf({ spec: cpu, ...pairsOf(cpuOf) }),
      );
    }
    return {
      durability: durabilityOf(1, context.machine.fileSystem),
      figures,
      ratios,
      notes: [
        'One process has the Queue, the Worker and the QueueEvents. Jobs have removeOnComplete.',
        'CPU times are the sum of that process and the server.',
      ],
    };
  },
});

/**
 * The application takes a number of jobs, which is derived from its previous rate. If it finishes early, it runs again.
 * @returns a function that measures the load for at least `seconds`.
 */
export function windowsOf(run: (load: Load) => Promise<Cost>, load: Load, seconds: number): () => Promise<Cost> {
  let msPerJob = Number.POSITIVE_INFINITY;
  return async () => {
    const sum = { jobs: 0, application: 0, server: 0, elapsed: 0 };
    do {
      const jobs = Math.max(load.jobs, Math.ceil((JOBS_MARGIN * (seconds * 1_000 - sum.elapsed)) / msPerJob));
      const cost = await run({ ...load, jobs });
      sum.jobs += jobs;
      for (const part of ['application', 'server', 'elapsed'] as const) sum[part] += jobs * cost[part];
      msPerJob = sum.elapsed / sum.jobs;
    } while (sum.elapsed < seconds * 1_000);
    return { application: sum.application / sum.jobs, server: sum.server / sum.jobs, elapsed: msPerJob };
  };
}

/** @param server The node to use instead of Redis. @returns a function that measures a load. */
function startApplication(
  { cleanup }: BenchContext,
  redisPort: number,
  sampleServer: () => Promise<ProcessSample>,
  server?: string,
): (load: Load) => Promise<Cost> {
  const execArgv = server === undefined ? [] : ['--import', import.meta.resolve(REGISTER)];
  const child = fork(APPLICATION, [`${redisPort}`], { execArgv, env: { ...process.env, LOGDRIVE_SERVER: server } });
  const ended = once(child, 'exit');
  cleanup.defer('the application', async () => {
    child.kill('SIGKILL');
    await ended;
  });
  const look = (): Promise<ProcessSample[]> => Promise.all([sampleProcess(child.pid!), sampleServer()]);
  return async (load) => {
    const before = await look();
    child.send(load);
    const [answer] = await Promise.race([once(child, 'message'), ended]);
    if (answer !== 'done') throw new Error(`the application has ended with code ${answer}`);
    const after = await look();
    const cpuAt = (at: number): number => (1_000 * (after[at]!.cpuSeconds - before[at]!.cpuSeconds)) / load.jobs;
    return { application: cpuAt(0), server: cpuAt(1), elapsed: (after[0]!.atMs - before[0]!.atMs) / load.jobs };
  };
}

function rateOf({ elapsed }: Cost): number {
  return 1_000 / elapsed;
}

function cpuOf({ application, server }: Cost): number {
  return application + server;
}

function textOf({ application, server, elapsed }: Cost): string {
  return `application ${application.toFixed(3)} ms, server ${server.toFixed(3)} ms, elapsed ${elapsed.toFixed(3)} ms`;
}
