/**
 * A distant client, a network between the nodes, and cloud volumes. An append cannot be faster than the floor: one
 * round trip of the client, one between nodes, and one flush. Installed job queues get the same client and disk.
 */
import { mkdir } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { freePorts } from '../../src/tools/crash-lab/free-ports.ts';
import { BenchCluster, durabilityOf } from '../bench-cluster.ts';
import { besideBulk, loopingAppends, steadySends } from '../delays/appends.ts';
import { startBulkLoad } from '../delays/bulk-load.ts';
import { startLinks } from '../delays/links.ts';
import { buildVolume } from '../delays/volume.ts';
import { connectTo } from '../load.ts';
import { openDriver } from '../peers/drivers.ts';
import { PEER_TEXTS, QUEUE_PEERS } from '../peers/index.ts';
import { fromBacklog, oneAtATime } from '../peers/job-loads.ts';
import { openQueue } from '../peers/logdrive.ts';
import type { Driver, Environment, JobQueue, PortSettings, QueuePeer, QueueSpec } from '../peers/peer.ts';
import { PeersDir } from '../peers/peers-dir.ts';
import { ratioOf } from '../peers/ratios.ts';
import { type FigureSpec, figureOf, type Ratio } from '../result.ts';
import { type BenchContext, defineScenario, nameOfRepeat, type OptionValues, type Scenario } from '../scenario.ts';

const NODES = 3;
const CALLERS = 500;
const SENDS_PER_SECOND = 100;
const BULK_CLIENTS = 4;
const WORKER = { handlers: 10, handlerMs: 20 } as const;
/** Jobs for each second of `--seconds`. */
const JOBS = { backlog: 250, named: 10 } as const;
const BUSY: FigureSpec = { name: 'busy share of 10 handlers of 20 ms', unit: '%', better: 'higher' };
const NAMED: FigureSpec = { name: 'one named enqueue at a time, p50', unit: 'ms', better: 'lower' };

const OPTIONS = {
  client: { default: 40, least: 2, description: 'round trip between client and server, in ms' },
  peer: { default: 2, least: 2, description: 'round trip between nodes, in ms' },
  flush: { default: 4, least: 0.1, description: 'duration of a flush, in ms' },
  megabytes: { default: 125, least: 1, description: 'throughput limit of each volume, in MB/s' },
  iops: { default: 3_000, least: 1, description: 'limit of flushes per second of each volume' },
  seconds: { default: 1.5, least: 0.2, description: 'duration of each load in seconds' },
  repeats: { default: 3, least: 1, description: 'repeats, after one that is not counted' },
  compare: { default: 1, least: 0, description: '0 skips the other systems' },
} as const;

type Options = OptionValues<typeof OPTIONS>;

/** A job queue under test, with its samples. */
interface Side {
  readonly open: NonNullable<Driver['openQueue']>;
  readonly samples: Samples;
}

interface Opponent extends Side {
  readonly peer: string;
  readonly client: string;
}

type Samples = Map<string, { readonly spec: FigureSpec; readonly values: number[] }>;

export const delays: Scenario = defineScenario({
  name: 'delays',
  description: 'Appends and jobs with network delays and cloud volumes, beside BullMQ and pg-boss.',
  options: OPTIONS,
  texts: { 'peers-dir': PEER_TEXTS['peers-dir'] },
  async run(context, options, texts) {
    const { flush, megabytes, iops, repeats } = options;
    const tools = new PeersDir(resolve(texts['peers-dir']!));
    const env = await buildVolume(context, { flushMs: flush, megabytesPerSecond: megabytes, iops });
    const { cluster, servers } = await startDistantCluster(context, options, env);
    const ours: Side = { open: (spec) => openQueue(servers, spec), samples: new Map() };
    const notes = [
      `The floor is ${floorMsOf(options)} ms. All clients share one process; the bulk load has its own thread.`,
    ];
    const opponents: Opponent[] = [];
    for (const peer of options.compare === 0 ? [] : QUEUE_PEERS) {
      const missing = await peer.missing(tools);
      if (missing.length > 0) notes.push(`${peer.name} is skipped; missing: ${missing.join('; ')}.`);
      else opponents.push(await startOpponent(context, tools, peer, options, env));
    }

    const before = await cluster.look();
    const measureAppends = await appendLoads(context, servers, options);
    for (let repeat = 0; repeat <= repeats; repeat++) {
      context.log(nameOfRepeat(repeat));
      const keptIn = ({ samples }: Side): Samples => (repeat === 0 ? new Map() : samples);
      for (const side of [ours, ...opponents]) await measureJobs(side, options, keptIn(side));
      await measureAppends(keptIn(ours));
    }
    const ratiosOf = ({ peer, client, samples }: Opponent): Ratio[] =>
      [...samples].map(([name, { spec, values }]) =>
        ratioOf({ spec, peer, client, logdrive: ours.samples.get(name)!.values, theirs: values }),
      );
    return {
      durability: durabilityOf(NODES, context.machine.fileSystem),
      figures: [...ours.samples.values()].map(({ spec, values }) => figureOf(spec, values)),
      ratios: opponents.flatMap(ratiosOf),
      processes: cluster.useBetween(before, await cluster.look()),
      notes,
    };
  },
});

function floorMsOf({ client, peer, flush }: Options): number {
  return client + peer + flush;
}

function keep(samples: Samples, spec: FigureSpec, value: number): void {
  samples.set(spec.name, { spec, values: [...(samples.get(spec.name)?.values ?? []), value] });
}

async function startDistantCluster(
  context: BenchContext,
  { client, peer }: Options,
  env: Environment,
): Promise<{ readonly cluster: BenchCluster; readonly servers: readonly string[] }> {
  const ports = await freePorts(2 * NODES);
  const links = ports.map((port, at) => ({ port, roundTripMs: at < NODES ? client : peer }));
  const relayPorts = await startLinks(context.cleanup, links);
  const cluster = await BenchCluster.start(context, { nodes: NODES, ports, relayPorts, env });
  return { cluster, servers: relayPorts.slice(0, NODES).map((port) => `ws://127.0.0.1:${port}`) };
}

async function startOpponent(
  context: BenchContext,
  tools: PeersDir,
  peer: QueuePeer,
  { client: roundTripMs }: Options,
  env: Environment,
): Promise<Opponent> {
  const dir = join(context.dir, peer.name);
  await mkdir(dir);
  const { label, clients } = await peer.start(context, tools, dir, env);
  const { label: client, driver: name, settings } = clients[0]!;
  const [port] = await startLinks(context.cleanup, [{ port: (settings as PortSettings).port, roundTripMs }]);
  const driver = await openDriver(name, { port }, tools);
  return { peer: label, client, open: driver.openQueue!, samples: new Map() };
}

async function measureJobs({ open }: Side, { seconds }: Options, samples: Samples): Promise<void> {
  const onQueue = async <T>(jobs: QueueSpec['jobs'], load: (queue: JobQueue) => Promise<T>): Promise<T> => {
    const queue = await open({ name: `jobs-${crypto.randomUUID().slice(0, 8)}`, jobs, handlers: WORKER.handlers });
    const result = await load(queue);
    await queue.remove();
    return result;
  };
  const backlog = { ...WORKER, jobs: Math.ceil(JOBS.backlog * seconds) };
  keep(samples, BUSY, 100 * (await onQueue('plain', (queue) => fromBacklog(queue, backlog))));
  const { p50 } = await onQueue('named', (queue) => oneAtATime(queue, { jobs: Math.ceil(JOBS.named * seconds) }));
  keep(samples, NAMED, p50);
}

/** Connects the clients. @returns a function that measures each load once. */
async function appendLoads(
  context: BenchContext,
  servers: readonly string[],
  options: Options,
): Promise<(samples: Samples) => Promise<void>> {
  const { seconds } = options;
  const client = await connectTo(context, { servers: [...servers] });
  const bulkLoad = await startBulkLoad(context.cleanup, { servers, clients: BULK_CLIENTS });
  return async (samples) => {
    const keepTime = (name: string, ms: number): void => {
      keep(samples, { name, unit: 'ms', better: 'lower' }, ms);
      keep(samples, { name: `${name}, in floors`, unit: 'floors', better: 'lower' }, ms / floorMsOf(options));
    };
    keepTime('lone append, p50', (await loopingAppends(client, 1, seconds)).p50);
    keepTime('steady send(), p50', (await steadySends(client, SENDS_PER_SECOND, seconds)).p50);
    keepTime(`${CALLERS} callers, p50`, (await loopingAppends(client, CALLERS, seconds)).p50);
    // The small appends are few, so this load takes longer.
    const { ms, megabytesPerSecond } = await besideBulk(client, bulkLoad, 2 * seconds);
    keepTime('beside a bulk load, p50', ms.p50);
    keepTime('beside a bulk load, p90', ms.p90);
    keep(samples, { name: 'bulk load', unit: 'MB/s', better: 'higher' }, megabytesPerSecond);
  };
}
