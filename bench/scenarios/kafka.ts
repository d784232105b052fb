/**
 * Compares logdrive's Kafka listener with Kafka under the same librdkafka program. Each system has three nodes. They
 * start one after the other, and then take turns, so that a slow phase of the machine affects both.
 */
import { join, resolve } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { freePorts } from '../../src/tools/crash-lab/free-ports.ts';
import { BenchCluster, durabilityOf } from '../bench-cluster.ts';
import { formatKafkaNodes, KAFKA_JVM } from '../kafka/apache-kafka.ts';
import { compileLoad, missingLibrdkafka, repeatFor, type Transfer } from '../kafka/librdkafka-load.ts';
import { PEER_TEXTS } from '../peers/index.ts';
import { IN_SYNC_MIN, kafka as kafkaPeer } from '../peers/kafka.ts';
import { PeersDir } from '../peers/peers-dir.ts';
import { ratioOf } from '../peers/ratios.ts';
import { startServers } from '../peers/servers.ts';
import { listens } from '../process-group.ts';
import type { ProcessSample } from '../process-use.ts';
import { type FigureSpec, figureOf } from '../result.ts';
import { type BenchContext, defineScenario, type Scenario } from '../scenario.ts';
import { turns } from '../turns.ts';

const NODES = 3;
const READY_MS_MAX = 300_000;
/** Kafka removes the files of a deleted topic after a second. */
const DELETION_MS = 1_500;
const MiB = 2 ** 20;

/** The targets are for the ratio logdrive / Kafka. */
const FIGURES = {
  produce: { name: 'produce 100 B', unit: 'records/s', better: 'higher', target: 0.9 },
  consume: { name: 'consume 100 B', unit: 'records/s', better: 'higher', target: 0.9 },
  start: { name: 'start to the first consumed record', unit: 'ms', better: 'lower', target: 0.33 },
  idle: { name: 'memory after the first record', unit: 'MiB', better: 'lower', target: 0.33 },
  loaded: { name: 'memory after the load', unit: 'MiB', better: 'lower', target: 0.33 },
} as const satisfies Record<string, FigureSpec>;
type FigureName = keyof typeof FIGURES;

interface System {
  /** Names the figures of the system, so it has no version. */
  readonly name: string;
  readonly startedAtMs: number;
  readonly ports: readonly number[];
  readonly nodes: readonly { sample(): Promise<ProcessSample> }[];
}

interface Side extends System {
  readonly samples: Record<FigureName, number[]>;
}

export const kafka: Scenario = defineScenario({
  name: 'kafka',
  description: "librdkafka on logdrive's Kafka listener and on Kafka: rates, start and memory.",
  options: {
    seconds: { default: 5, least: 0.1, description: 'minimum duration of producing, and of consuming, per round' },
    warmups: { default: 5, least: 0, description: 'rounds that are not counted' },
    repeats: { default: 5, least: 1, description: 'rounds that are counted' },
  },
  texts: { 'peers-dir': PEER_TEXTS['peers-dir'] },
  async run(context, { seconds, warmups, repeats }, texts) {
    const tools = new PeersDir(resolve(texts['peers-dir']!));
    const durability = durabilityOf(NODES, context.machine.fileSystem);
    const missing = [...missingLibrdkafka(), ...(await kafkaPeer.missing(tools))];
    if (missing.length > 0) return { durability, figures: [], notes: [`Skipped; missing: ${missing.join('; ')}.`] };

    const load = await compileLoad(context);
    const firstRecord = async (system: System): Promise<Side> => {
      const { records } = await load.produce(system.ports, 'first', 0);
      await load.consume(system.ports, 'first', records);
      const start = [performance.now() - system.startedAtMs];
      return { ...system, samples: { start, idle: [await memoryOf(system)], produce: [], consume: [], loaded: [] } };
    };
    const ours = await firstRecord(await startLogdrive(context));
    const theirs = await firstRecord(await startKafka(context, tools));
    for (const { side, repeat, isCounted } of turns([theirs, ours], repeats, warmups)) {
      const topic = `round-${repeat + 1}`;
      const produced = await load.produce(side.ports, topic, seconds);
      // Each pass has a new consumer, because a seek would wait for the fetch that is pending at the tail.
      const consumed = await repeatFor(isCounted ? seconds : 0, () =>
        load.consume(side.ports, topic, produced.records),
      );
      context.log(`${topic}, ${side.name}: produced ${rateOf(produced)} and consumed ${rateOf(consumed)} records/s`);
      const memory = await memoryOf(side);
      // Otherwise the kernel would write Kafka's records to the disk during a later round.
      await load.deleteTopic(side.ports, topic);
      await delay(DELETION_MS);
      if (!isCounted) continue;
      side.samples.produce.push(rateOf(produced));
      side.samples.consume.push(rateOf(consumed));
      side.samples.loaded.push(memory);
    }

    const specs = Object.entries(FIGURES) as [FigureName, FigureSpec][];
    const peer = `Kafka ${tools.jarVersion('kafka_2.13')}, R${NODES}, acks=all, not flushed`;
    return {
      durability,
      figures: specs.flatMap(([key, { name, unit, better }]) =>
        [ours, theirs].map((side) => figureOf({ name: `${name}: ${side.name}`, unit, better }, side.samples[key])),
      ),
      ratios: specs.map(([key, spec]) =>
        ratioOf({ peer, client: load.label, spec, logdrive: ours.samples[key], theirs: theirs.samples[key] }),
      ),
      notes: [
        'Each round has a new topic of three partitions, an idempotent producer without compression, and one consumer.',
        "The start is measured once. It includes the client's own waits, but not the formatting of Kafka's directories.",
        'Memory is the resident memory of three nodes. Kafka has the JVM options of its start script: a heap of 1 GiB.',
      ],
    };
  },
});

async function startLogdrive(context: BenchContext): Promise<System> {
  const ports = await freePorts(NODES);
  const startedAtMs = performance.now();
  const { nodes } = await BenchCluster.start(context, { nodes: NODES, kafkaPorts: ports });
  return { name: 'logdrive', startedAtMs, ports, nodes };
}

async function startKafka(context: BenchContext, tools: PeersDir): Promise<System> {
  const { processes: nodes, ports } = await formatKafkaNodes(context.cleanup, {
    dir: context.dir,
    nodes: NODES,
    classPath: join(tools.jarsDir, '*'),
    jvm: KAFKA_JVM,
    properties: { 'min.insync.replicas': IN_SYNC_MIN },
  });
  const startedAtMs = performance.now();
  await startServers(context, nodes, { isReady: (at) => () => listens(ports[at]!), timeoutMs: READY_MS_MAX });
  return { name: 'Kafka', startedAtMs, ports, nodes };
}

function rateOf({ records, seconds }: Transfer): number {
  return Math.round(records / seconds);
}

/** The resident memory of all nodes, in MiB. */
async function memoryOf({ nodes }: System): Promise<number> {
  const samples = await Promise.all(nodes.map((node) => node.sample()));
  return samples.reduce((sum, { rssBytes }) => sum + rssBytes, 0) / MiB;
}
