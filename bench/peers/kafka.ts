/**
 * Kafka with three combined KRaft nodes, and topics with three replicas and min.insync.replicas 2. Kafka does not flush
 * before it acknowledges. The work is done by two JavaScript libraries.
 */
import { join } from 'node:path';
import { formatKafkaNodes, KAFKA_JVM } from '../kafka/apache-kafka.ts';
import { listens } from '../process-group.ts';
import type { BenchContext } from '../scenario.ts';
import type { Peer, RunningPeer } from './peer.ts';
import { missingOnPath, type PeersDir } from './peers-dir.ts';
import { startServers } from './servers.ts';

const NODES = 3;
const READY_MS_MAX = 120_000;

/** Settings for the client processes. */
export interface KafkaSettings {
  /** host:port of each broker, node 1 first. */
  readonly brokers: readonly string[];
  readonly jarsDir: string;
}

export const REPLICAS: number = NODES;
export const IN_SYNC_MIN = 2;
/** Brokers accept batches of at most 1 MiB; the rest is for headers. */
const BATCH_BYTES = 900_000;
const RECORD_OVERHEAD_BYTES = 20;

/** Number of records that are passed to a library as one batch. */
export function batchRecords(size: number): number {
  return Math.floor(BATCH_BYTES / (size + RECORD_OVERHEAD_BYTES));
}

export const kafka: Peer = {
  name: 'kafka',
  missing: async (tools) => [
    ...missingOnPath('java', 'a Java runtime of version 17 or later'),
    ...tools.missingJar('kafka_2.13'),
    ...tools.missingJar('kafka-tools'),
    ...tools.missingPackages(['kafkajs', '@platformatic/kafka']),
  ],
  start,
};

async function start(context: BenchContext, tools: PeersDir, dir: string): Promise<RunningPeer> {
  const { processes, ports: brokerPorts } = await formatKafkaNodes(context.cleanup, {
    dir,
    nodes: NODES,
    classPath: join(tools.jarsDir, '*'),
    jvm: KAFKA_JVM,
    properties: { 'min.insync.replicas': IN_SYNC_MIN },
  });
  const isReady = (at: number) => (): Promise<boolean> => listens(brokerPorts[at]!);
  const { look, failover } = await startServers(context, processes, { isReady, timeoutMs: READY_MS_MAX });
  const version = tools.jarVersion('kafka_2.13');
  const settings: KafkaSettings = {
    brokers: brokerPorts.map((port) => `127.0.0.1:${port}`),
    jarsDir: tools.jarsDir,
  };
  const library = { 'produce 100 B': 4, 'consume 100 B': 4, singles: 1.3 };
  return {
    label: `Kafka ${version}, R${NODES}, acks=all, not flushed`,
    clients: [
      {
        label: `kafkajs ${tools.packageVersion('kafkajs')}`,
        driver: 'kafkajs',
        settings,
        targets: library,
      },
      {
        label: `@platformatic/kafka ${tools.packageVersion('@platformatic/kafka')}`,
        driver: 'platformatic',
        settings,
        targets: library,
      },
    ],
    look,
    ...failover,
  };
}
