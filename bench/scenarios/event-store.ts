/** One event-sourced application on a node and on Emmett with PostgreSQL, in turns. */
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { mkdir } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { freePorts } from '../../src/tools/crash-lab/free-ports.ts';
import { BenchCluster, durabilityOf } from '../bench-cluster.ts';
import type { Done, Settings, Task } from '../event-store/application.ts';
import { EMMETT_PACKAGES } from '../event-store/emmett.ts';
import { PEER_TEXTS } from '../peers/index.ts';
import { PeersDir } from '../peers/peers-dir.ts';
import { missingPostgres, POSTGRES_USER, startPostgres } from '../peers/postgres.ts';
import { ratioOf } from '../peers/ratios.ts';
import { type ProcessSample, sampleProcess } from '../process-use.ts';
import { type Figure, figureOf, type Ratio } from '../result.ts';
import { type BenchContext, defineScenario, type Scenario } from '../scenario.ts';
import { turns } from '../turns.ts';

const APPLICATION = new URL('../event-store/application.js', import.meta.url);
/** The smallest cache. Its 4 MiB of pages hold a tenth of 8,000 carts. */
const SMALL_CACHE = ['--limits-cache-bytes-max', `${1024 * 1024}`];
const CALLERS = 50;

interface Load {
  readonly name: string;
  readonly task: Task;
  readonly measure: keyof Cost;
}

/** The times of one operation, in ms. */
type Cost = Readonly<Record<'CPU time' | 'elapsed time', number>>;

type Application = (task: Task, ms?: number) => Promise<Cost>;

export const eventStore: Scenario = defineScenario({
  name: 'event-store',
  description: 'Commands, folds and projections on one node, compared with Emmett on PostgreSQL.',
  options: {
    carts: { default: 8_000, least: 1_000, description: 'streams of 20 events' },
    seconds: { default: 2, least: 0, description: 'minimum duration of a repeat' },
    repeats: { default: 3, least: 1, description: 'repeats, after one that is not counted' },
  },
  texts: { 'peers-dir': PEER_TEXTS['peers-dir'] },
  async run(context, { carts, seconds, repeats }, texts) {
    const tools = new PeersDir(resolve(texts['peers-dir']!));
    const missing = [...missingPostgres(), ...tools.missingPackages(EMMETT_PACKAGES)];
    if (missing.length > 0) throw new Error(`this scenario needs ${missing.join('; ')}`);
    const ports = await freePorts(2);
    let cluster = await BenchCluster.start(context, { nodes: 1, ports });
    const postgresDir = join(context.dir, 'postgres');
    await mkdir(postgresDir);
    const postgres = await startPostgres(context, postgresDir);
    const url = `postgresql://${POSTGRES_USER}@127.0.0.1:${postgres.settings.port}`;
    const settings = { postgres: url, peersDir: tools.path, carts };
    const samplePostgres = async (): Promise<ProcessSample> => (await postgres.look())[0]!.sample;
    // Emmett's application creates the databases. Only the projections of logdrive use PostgreSQL.
    const onEmmett = await startApplication(context, { ...settings, server: undefined }, () => [samplePostgres()]);
    const onLogdrive = await startApplication(context, { ...settings, server: cluster.servers[0] }, ({ kind }) => [
      cluster.nodes[0]!.sample(),
      ...(kind === 'rebuild' ? [samplePostgres()] : []),
    ]);
    const sides = { logdrive: onLogdrive, Emmett: onEmmett };
    const figures: Figure[] = [];
    const ratios: Ratio[] = [];
    const compare = async ({ name, task, measure }: Load): Promise<void> => {
      const samples = { logdrive: [] as number[], Emmett: [] as number[] };
      for (const { side, isCounted } of turns(['logdrive', 'Emmett'] as const, repeats)) {
        const ms = (await sides[side](task, seconds * 1_000))[measure];
        await sides[side]({ kind: 'stop' });
        context.log(`${name}, on ${side}${isCounted ? '' : ', warm-up'}: ${measure} ${ms.toPrecision(3)} ms`);
        if (isCounted) samples[side].push(ms);
      }
      const spec = { name: `${name}: ${measure}`, unit: 'ms', better: 'lower' } as const;
      for (const [side, each] of Object.entries(samples)) {
        figures.push(figureOf({ ...spec, name: `${name}, on ${side}: ${measure}` }, each));
      }
      const client = `Emmett ${tools.packageVersion(EMMETT_PACKAGES[0])}`;
      ratios.push(ratioOf({ spec, peer: postgres.label, client, logdrive: samples.logdrive, theirs: samples.Emmett }));
    };

    context.log('filling both stores');
    const active = Math.ceil(carts / 2);
    const warmUp = { kind: 'commands', callers: CALLERS, carts: active, least: active } as const;
    await Promise.all(
      Object.values(sides).map(async (run) => {
        await run({ kind: 'fill' });
        await run(warmUp);
      }),
    );
    for (const load of cachedLoads(active)) await compare(load);
    await cluster.nodes[0]!.end();
    cluster = await BenchCluster.start(context, { nodes: 1, ports, flags: SMALL_CACHE });
    await onLogdrive(warmUp);
    for (const load of uncachedLoads(carts)) await compare(load);
    return {
      durability: durabilityOf(1, context.machine.fileSystem),
      figures,
      ratios,
      notes: [
        'A command folds a stream, and appends one event at its version. Every event was appended by itself.',
        'CPU times are the sum of the application and its servers. Both projections write to PostgreSQL.',
        'With the small cache, the node has 4 MiB for pages of streams. PostgreSQL keeps its 128 MiB of buffers.',
      ],
    };
  },
});

function cachedLoads(carts: number): Load[] {
  return [
    { name: 'Command, 1 caller', task: { kind: 'commands', callers: 1, carts }, measure: 'CPU time' },
    { name: `Command, ${CALLERS} callers`, task: { kind: 'commands', callers: CALLERS, carts }, measure: 'CPU time' },
    { name: 'Fold of 10,000 events', task: { kind: 'loads' }, measure: 'CPU time' },
    { name: 'Rebuild, per event', task: { kind: 'rebuild' }, measure: 'CPU time' },
    { name: 'Command to row', task: { kind: 'rows', isInline: false }, measure: 'elapsed time' },
    { name: 'Command to row, inline in Emmett', task: { kind: 'rows', isInline: true }, measure: 'elapsed time' },
  ];
}

function uncachedLoads(carts: number): Load[] {
  const commands = { kind: 'commands', callers: CALLERS, carts } as const;
  return [
    { name: `Command, ${CALLERS} callers, small cache`, task: commands, measure: 'CPU time' },
    { name: 'Fold of 10,000 events, small cache', task: { kind: 'loads' }, measure: 'CPU time' },
  ];
}

/** @param sampleServers Samples the servers that work for a task. */
async function startApplication(
  { cleanup }: BenchContext,
  settings: Settings,
  sampleServers: (task: Task) => readonly Promise<ProcessSample>[],
): Promise<Application> {
  const child = fork(APPLICATION, [JSON.stringify(settings)]);
  const ended = once(child, 'exit');
  cleanup.defer('the application', async () => {
    child.kill('SIGKILL');
    await ended;
  });
  const answer = async (): Promise<Done> => {
    const failed = ended.then(([code]) => Promise.reject(new Error(`the application has ended with code ${code}`)));
    return (await Promise.race([once(child, 'message'), failed]))[0] as Done;
  };
  const cpuMs = async (task: Task): Promise<number> => {
    const samples = await Promise.all([sampleProcess(child.pid!), ...sampleServers(task)]);
    return samples.reduce((sum, { cpuSeconds }) => sum + 1_000 * cpuSeconds, 0);
  };
  await answer();
  return async (task, ms = 0) => {
    const cpuBeforeMs = await cpuMs(task);
    const startMs = performance.now();
    child.send({ task, ms });
    const { operations, eachMs } = await answer();
    const elapsedMs = eachMs ?? (performance.now() - startMs) / operations;
    return { 'CPU time': ((await cpuMs(task)) - cpuBeforeMs) / operations, 'elapsed time': elapsedMs };
  };
}
