/** The nodes of a real Kafka on free ports of 127.0.0.1. Each is both a broker and a KRaft controller. */
import { randomBytes } from 'node:crypto';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { freePorts } from '../../src/tools/crash-lab/free-ports.ts';
import type { Cleanup } from '../cleanup.ts';
import { ProcessGroup } from '../process-group.ts';

/** The same JVM options as in Kafka's start script. */
export const KAFKA_JVM: readonly string[] = [
  ...['-Xmx1G', '-Xms1G', '-server', '-XX:+UseG1GC', '-XX:MaxGCPauseMillis=20'],
  ...['-XX:InitiatingHeapOccupancyPercent=35', '-Djava.awt.headless=true'],
];
const FORMAT_MS_MAX = 600_000;

export type Properties = Readonly<Record<string, string | number | boolean>>;

export interface KafkaNodesOptions {
  readonly dir: string;
  readonly nodes: number;
  readonly classPath: string;
  readonly jvm: readonly string[];
  /** Broker settings that add to those of this file, or replace them. */
  readonly properties: Properties;
}

export interface KafkaNodes {
  readonly processes: readonly ProcessGroup[];
  /** The port for clients of each node. */
  readonly ports: readonly number[];
}

/** The text of a Java properties file. */
export function propertiesText(properties: Properties): string {
  return Object.entries(properties)
    .map(([key, value]) => `${key}=${value}\n`)
    .join('');
}

/** Formats the data directories. The caller starts the processes, and the cleanup kills them. */
export async function formatKafkaNodes(cleanup: Cleanup, options: KafkaNodesOptions): Promise<KafkaNodes> {
  const { dir, nodes, classPath, jvm } = options;
  const ports = await freePorts(nodes);
  const controllerPorts = await freePorts(nodes);
  // The storage tool would read an id that begins with a dash as an option.
  const clusterId = randomBytes(16).toString('base64url').replace(/^-/, 'A');
  const java = (name: string, args: readonly string[]): ProcessGroup =>
    new ProcessGroup(cleanup, { name, program: 'java', cwd: dir, args: ['-cp', classPath, ...jvm, ...args] });
  const format = async (port: number, at: number): Promise<ProcessGroup> => {
    const name = `k${at + 1}`;
    const config = join(dir, `${name}.properties`);
    const properties = {
      'process.roles': 'broker,controller',
      'node.id': at + 1,
      'controller.quorum.voters': controllerPorts.map((each, voter) => `${voter + 1}@127.0.0.1:${each}`).join(','),
      listeners: `PLAINTEXT://127.0.0.1:${port},CONTROLLER://127.0.0.1:${controllerPorts[at]}`,
      'advertised.listeners': `PLAINTEXT://127.0.0.1:${port}`,
      'listener.security.protocol.map': 'PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT',
      'controller.listener.names': 'CONTROLLER',
      'inter.broker.listener.name': 'PLAINTEXT',
      'log.dirs': join(dir, name),
      'auto.create.topics.enable': false,
      'default.replication.factor': nodes,
      'offsets.topic.replication.factor': nodes,
      'offsets.topic.num.partitions': 1,
      'transaction.state.log.replication.factor': nodes,
      'transaction.state.log.min.isr': Math.min(nodes, 2),
      'transaction.state.log.num.partitions': 1,
      // Disables delays that are intended for large installations.
      'group.initial.rebalance.delay.ms': 0,
      'log.segment.delete.delay.ms': 1_000,
      ...options.properties,
    };
    await writeFile(config, propertiesText(properties));
    const storageTool = ['kafka.tools.StorageTool', 'format', '-t', clusterId, '-c', config];
    await java(`kafka format ${name}`, storageTool).output(FORMAT_MS_MAX);
    return java(`kafka ${name}`, ['kafka.Kafka', config]);
  };
  return { processes: await Promise.all(ports.map(format)), ports };
}
