/** Starts three nodes of logdrive or of Kafka, and reads what they use. */
import { readdirSync, statSync } from 'node:fs';
import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { freePorts } from '../../src/tools/crash-lab/free-ports.ts';
import { BenchCluster } from '../bench-cluster.ts';
import { IN_SYNC_MIN } from '../peers/kafka.ts';
import type { PeersDir } from '../peers/peers-dir.ts';
import { startServers } from '../peers/servers.ts';
import { listens } from '../process-group.ts';
import type { ProcessSample } from '../process-use.ts';
import type { BenchContext } from '../scenario.ts';
import { formatKafkaNodes, KAFKA_JVM } from './apache-kafka.ts';

export const NODES = 3;
export const FETCH_CODECS = 'gzip,snappy,lz4,zstd';
const READY_MS_MAX = 300_000;
const BLOCK_BYTES = 512;

export interface System {
  /** Names the figures of the system, so it has no version. */
  readonly name: string;
  readonly startedAtMs: number;
  readonly dir: string;
  readonly ports: readonly number[];
  readonly nodes: readonly { sample(): Promise<ProcessSample> }[];
}

/**
 * @param fetchCodecs `default` leaves kafka.fetchCodecs unset.
 * @returns the same nodes on their ordinary ports, and on their shared ports.
 */
export async function startLogdrive(
  context: BenchContext,
  fetchCodecs: string,
): Promise<[ordinary: System, shared: System]> {
  const [name, ports, sharedPorts] = ['logdrive', await freePorts(NODES), await freePorts(NODES)];
  const flagsOf = (at: number): string[] => [
    ...['--kafka-listen', `127.0.0.1:${ports[at]}`, '--kafka-shared-listen', `127.0.0.1:${sharedPorts[at]}`],
    ...(fetchCodecs === 'default' ? [] : ['--kafka-fetch-codecs', fetchCodecs]),
    '--kafka-transactions',
  ];
  const startedAtMs = performance.now();
  const { nodes } = await BenchCluster.start(context, { name, nodes: NODES, flagsOf });
  const system = { name, startedAtMs, dir: join(context.dir, name), ports, nodes };
  return [system, { ...system, name: 'shared port', ports: sharedPorts.slice(0, 1) }];
}

export async function startKafka(context: BenchContext, tools: PeersDir): Promise<System> {
  const dir = join(context.dir, 'kafka');
  await mkdir(dir);
  const { processes: nodes, ports } = await formatKafkaNodes(context.cleanup, {
    dir,
    nodes: NODES,
    classPath: join(tools.jarsDir, '*'),
    jvm: KAFKA_JVM,
    properties: { 'min.insync.replicas': IN_SYNC_MIN },
  });
  const startedAtMs = performance.now();
  await startServers(context, nodes, { isReady: (at) => () => listens(ports[at]!), timeoutMs: READY_MS_MAX });
  return { name: 'Kafka', startedAtMs, dir, ports, nodes };
}

/** The sum over all nodes. */
export async function usageOf({ nodes }: System, field: 'rssBytes' | 'cpuSeconds'): Promise<number> {
  const samples = await Promise.all(nodes.map((node) => node.sample()));
  return samples.reduce((sum, sample) => sum + sample[field], 0);
}

/** The disk space per node of the segments that were created since a time of the wall clock. */
export function storedBytes({ dir }: System, sinceMs: number): number {
  const blocks = readdirSync(dir, { recursive: true, encoding: 'utf8' })
    .filter((path) => /\.(segment|log)$/.test(path))
    .flatMap((path) => statSync(join(dir, path), { throwIfNoEntry: false }) ?? [])
    .filter(({ birthtimeMs }) => birthtimeMs >= sinceMs)
    .reduce((sum, stats) => sum + stats.blocks, 0);
  return (blocks * BLOCK_BYTES) / NODES;
}
