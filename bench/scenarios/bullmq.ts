/** One BullMQ application on logdrive and on Redis, in turns: the CPU time that it and its server spend per job. */
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { BenchCluster, durabilityOf } from '../bench-cluster.ts';
import type { Load } from '../bullmq/application.ts';
import { missingRedis, startRedis } from '../peers/redis.ts';
import { type ProcessSample, sampleProcess } from '../process-use.ts';
import { type Figure, figureOf } from '../result.ts';
import { type BenchContext, defineScenario, nameOfRepeat, type Scenario } from '../scenario.ts';

const APPLICATION = new URL('../bullmq/application.js', import.meta.url);
const REGISTER = 'logdrive/bullmq/register';
const RATIO_TARGET = 3;

/** Times per job, in ms. */
type Cost = Readonly<Record<'application' | 'server' | 'elapsed', number>>;

export const bullmq: Scenario = defineScenario({
  name: 'bullmq',
  description: 'CPU time per job of BullMQ on one node, compared with BullMQ on Redis.',
  options: {
    jobs: { default: 5_000, least: 1_000, description: 'jobs per repeat; the serial loads have fewer' },
    repeats: { default: 3, least: 1, description: 'repeats, after one that is not counted' },
  },
  async run(context, { jobs, repeats }) {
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
    for (const load of loads) {
      const costs = { logdrive: [] as Cost[], Redis: [] as Cost[] };
      for (let repeat = 0; repeat <= repeats; repeat += 1) {
        const [own, other] = [await onLogdrive(load), await onRedis(load)];
        context.log(`${load.name}, ${nameOfRepeat(repeat)}: ${textOf(own)}; on Redis ${textOf(other)}`);
        if (repeat === 0) continue;
        costs.logdrive.push(own);
        costs.Redis.push(other);
      }
      for (const [system, each] of Object.entries(costs)) {
        const [name, rates] = [`${load.name}, on ${system}`, each.map(({ elapsed }) => 1_000 / elapsed)];
        figures.push(figureOf({ name: `${name}: CPU time per job`, unit: 'ms', better: 'lower' }, each.map(cpuOf)));
        figures.push(figureOf({ name: `${name}: rate`, unit: 'jobs/s', better: 'higher' }, rates));
      }
      const ratios = costs.logdrive.map((own, at) => cpuOf(own) / cpuOf(costs.Redis[at]!));
      figures.push(
        figureOf({ name: `${load.name}: CPU ratio`, unit: 'x', better: 'lower', target: RATIO_TARGET }, ratios),
      );
    }
    return {
      durability: durabilityOf(1, context.machine.fileSystem),
      figures,
      notes: [
        `The peer is ${redis.label}.`,
        'One process has the Queue, the Worker and the QueueEvents. Jobs have removeOnComplete.',
        'CPU times are the sum of that process and the server.',
      ],
    };
  },
});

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

function cpuOf({ application, server }: Cost): number {
  return application + server;
}

function textOf({ application, server }: Cost): string {
  return `application ${application.toFixed(3)} ms, server ${server.toFixed(3)} ms`;
}
