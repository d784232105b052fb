/**
 * Kafka with three combined KRaft nodes, and topics with three replicas and min.insync.replicas 2. Kafka does not flush
 * before it acknowledges. The work is done by two JavaScript libraries.
 */
import { randomBytes } from 'node:crypto';
import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { freePorts } from '../../src/tools/crash-lab/free-ports.ts';
import { listens, ProcessGroup } from '../process-group.ts';
import type { BenchContext } from '../scenario.ts';
import type { Peer, RunningPeer } from './peer.ts';
import { missingOnPath, type PeersDir } from './peers-dir.ts';
import { startServers } from './servers.ts';

const NODES = 3;
const READY_MS_MAX = 120_000;
/** The same JVM options as in Kafka's start script. */
const JVM = [
  ...['-Xmx1G', '-Xms1G', '-server', '-XX:+UseG1GC', '-XX:MaxGCPauseMillis=20'],
  ...['-XX:InitiatingHeapOccupancyPercent=35', '-Djava.awt.headless=true'],
];

/** Settings for the client processes. */
export interface KafkaSettings {
  /** host:port of each broker, node 1 first. */
  readonly brokers: readonly string[];
  readonly jarsDir: string;
}

/** The smallest session that brokers allow by default. */
export const KAFKA_SESSION_MS = 6_000;
/** Consumers learn of a rebalance from the response to a heartbeat. The default is 3 s. */
export const HEARTBEAT_MS = 500;
/** Interval in which consumers commit their offsets, as with logdrive. */
export const SAVE_MS = 1_000;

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
  const ports = await freePorts(2 * NODES);
  const [brokerPorts, controllerPorts] = [ports.slice(0, NODES), ports.slice(NODES)];
  const classPath = join(tools.jarsDir, '*');
  // The storage tool would read an id that begins with a dash as an option.
  const clusterId = randomBytes(16).toString('base64url').replace(/^-/, 'A');
  const java = (name: string, args: readonly string[]): ProcessGroup =>
    new ProcessGroup(context.cleanup, {
      name,
      program: 'java',
      cwd: dir,
      args: ['-cp', classPath, ...args],
    });
  const processes = await Promise.all(
    brokerPorts.map(async (_, at) => {
      const config = join(dir, `k${at + 1}.properties`);
      const dataDir = join(dir, `k${at + 1}`);
      await mkdir(dataDir);
      await writeFile(config, properties(at, { brokerPorts, controllerPorts, dataDir }));
      const format = ['kafka.tools.StorageTool', 'format', '-t', clusterId, '-c', config];
      await java(`kafka format ${at + 1}`, format).output();
      return java(`kafka k${at + 1}`, [...JVM, 'kafka.Kafka', config]);
    }),
  );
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
    groupClients: [
      { label: `kafkajs ${tools.packageVersion('kafkajs')}`, driver: 'kafkajs', settings },
      {
        label: `@platformatic/kafka ${tools.packageVersion('@platformatic/kafka')}`,
        driver: 'platformatic',
        settings,
      },
      {
        label: `@platformatic/kafka ${tools.packageVersion('@platformatic/kafka')}, groupProtocol 'consumer'`,
        driver: 'platformatic',
        settings: { ...settings, groupProtocol: 'consumer' },
      },
    ],
    look,
    ...failover,
  };
}

interface NodePlaces {
  readonly brokerPorts: readonly number[];
  readonly controllerPorts: readonly number[];
  readonly dataDir: string;
}

function properties(at: number, { brokerPorts, controllerPorts, dataDir }: NodePlaces): string {
  const voters = controllerPorts.map((port, voter) => `${voter + 1}@127.0.0.1:${port}`).join(',');
  return [
    'process.roles=broker,controller',
    `node.id=${at + 1}`,
    `controller.quorum.voters=${voters}`,
    `listeners=PLAINTEXT://127.0.0.1:${brokerPorts[at]},CONTROLLER://127.0.0.1:${controllerPorts[at]}`,
    `advertised.listeners=PLAINTEXT://127.0.0.1:${brokerPorts[at]}`,
    'listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT',
    'controller.listener.names=CONTROLLER',
    'inter.broker.listener.name=PLAINTEXT',
    `log.dirs=${dataDir}`,
    'auto.create.topics.enable=false',
    `default.replication.factor=${NODES}`,
    `min.insync.replicas=${IN_SYNC_MIN}`,
    `offsets.topic.replication.factor=${NODES}`,
    'offsets.topic.num.partitions=1',
    // Disables delays that are intended for large installations.
    'group.initial.rebalance.delay.ms=0',
    'log.segment.delete.delay.ms=1000',
    // These settings are for the newer group protocol, in which the brokers set the times of all consumers.
    `group.consumer.min.session.timeout.ms=${KAFKA_SESSION_MS}`,
    `group.consumer.session.timeout.ms=${KAFKA_SESSION_MS}`,
    `group.consumer.min.heartbeat.interval.ms=${HEARTBEAT_MS}`,
    `group.consumer.heartbeat.interval.ms=${HEARTBEAT_MS}`,
    '',
  ].join('\n');
}
