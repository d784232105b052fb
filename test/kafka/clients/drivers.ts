/**
 * Each Kafka client has a driver, which is run as `DRIVER COMMAND TOPIC SETTING=VALUE...`. Settings have the names of
 * librdkafka, except that OAUTHBEARER reads its token from `token.file` for each login. An error ends the driver with
 * a code other than 0.
 *
 * - `produce` sends each input line `KEY VALUE` and prints `acked KEY`. Without settings, it has the client's defaults.
 * - `consume` reads in a group, and prints `record PARTITION OFFSET KEY VALUE`. At the end of its input it commits and
 *   leaves. The drivers of MAIN_CLIENTS also print `assigned PARTITIONS` and `revoked PARTITIONS`, with commas. So do
 *   those of CONSUMER_PROTOCOL_CLIENTS with `group.protocol=consumer`, for which a topic with a leading ^ is a pattern.
 * - `handle` is like `consume`, but takes 20 ms for each record, and prints no assignments. If `enable.auto.commit` is
 *   false, it commits each record afterward. Only @platformatic/kafka and Confluent's JavaScript client have it.
 * - `create` creates the topic with three partitions and a retention of an hour, and `delete` deletes it.
 * - `describe` prints `partitions COUNT`.
 *
 * @platformatic/kafka sends to partition 0, unless `partitioner` is set. Sarama uses Kafka's `version`, if that is set.
 * With `retries`, the drivers of Sarama and kafka-go send a failed record again.
 * kcat reports no acknowledgments, and cannot create or delete topics. kafka-go has no idempotent producer.
 */
import { spawnSync } from 'node:child_process';
import { resolve } from 'node:path';
import type { Properties } from '../../../bench/kafka/apache-kafka.ts';
import { HAS_KAFKA } from '../../support/apache-kafka.ts';
import { HANG_MS } from '../../support/real-time.ts';
import { hasTools, toolPath } from '../../support/tools.ts';
import { javaCommand } from '../support/java.ts';
import type { StoredRecord } from '../support/listener-cluster.ts';
import { Program } from '../support/program.ts';

export const CLIENTS = [
  'kcat',
  'confluent-kafka',
  'KafkaJS',
  '@platformatic/kafka',
  '@confluentinc/kafka-javascript',
  'Java',
  'franz-go',
  'Sarama',
  'kafka-go',
  'aiokafka',
] as const;
export type ClientName = (typeof CLIENTS)[number];

/** librdkafka and Java, on which most programs are built. */
export const MAIN_CLIENTS: readonly ClientName[] = ['confluent-kafka', 'Java'];

export const CONSUMER_PROTOCOL_CLIENTS: readonly ClientName[] = [
  ...MAIN_CLIENTS,
  '@confluentinc/kafka-javascript',
  'franz-go',
];

export const HAS_CLIENTS: boolean =
  HAS_KAFKA &&
  hasTools('confluent-py', 'confluent-js', 'platformatic', 'aiokafka') &&
  spawnSync('sh', ['-c', 'command -v kcat && command -v go']).status === 0;

export const IDEMPOTENT: Properties = { 'enable.idempotence': true, acks: -1 };

/** Settings of a member whose session outlasts the test, and that learns of a rebalance quickly. */
export const LASTING_MEMBER: Properties = {
  'session.timeout.ms': HANG_MS,
  'max.poll.interval.ms': HANG_MS,
  'heartbeat.interval.ms': 300,
  'auto.commit.interval.ms': 300,
};

export interface Target {
  readonly bootstrap: string;
  /** A folder for compiled drivers. */
  readonly dir: string;
}

const source = (name: string): string => resolve('test/kafka/clients/drivers', name);
const inGo = (name: string): string[] => ['go', '-C', source('go'), 'run', `./${name}`];

export function inNode(tool: string, path: string): string[] {
  return ['env', `NODE_PATH=${toolPath(tool)}`, process.execPath, path];
}

export function inPython(tool: string, path: string): string[] {
  return ['env', `PYTHONPATH=${toolPath(tool)}`, 'python3', '-u', path];
}

const COMMANDS: Readonly<Record<ClientName, (dir: string) => readonly string[]>> = {
  kcat: () => ['bash', source('kcat.sh')],
  'confluent-kafka': () => inPython('confluent-py', source('confluent.py')),
  KafkaJS: () => [process.execPath, source('kafkajs.cjs')],
  '@platformatic/kafka': () => inNode('platformatic', source('platformatic.cjs')),
  '@confluentinc/kafka-javascript': () => inNode('confluent-js', source('confluent-js.cjs')),
  Java: (dir) => javaCommand(source('Driver.java'), dir),
  'franz-go': () => inGo('franz-go'),
  Sarama: () => inGo('sarama'),
  'kafka-go': () => inGo('kafka-go'),
  aiokafka: () => inPython('aiokafka', source('aio.py')),
};

type Command = 'produce' | 'consume' | 'handle' | 'create' | 'describe' | 'delete';
export type Driver = (command: Command, topic: string, settings?: Properties) => Program;

export function driverOf(client: ClientName, { bootstrap, dir }: Target): Driver {
  return (command, topic, settings) => {
    const pairs = Object.entries({ 'bootstrap.servers': bootstrap, ...settings }).map((pair) => pair.join('='));
    return new Program(`${client} ${command}`, [...COMMANDS[client](dir), command, topic, ...pairs]);
  };
}

/** A topic or group name of these words. */
export function nameOf(...words: readonly string[]): string {
  return words.map((word) => word.replaceAll(/\W/g, '').toLowerCase()).join('-');
}

/** A record as `consume` prints it. */
export function printed({ partition, offset, key, value }: StoredRecord): string {
  return `${partition} ${offset} ${key} ${value}`;
}

/** The partitions that a consumer has now. */
export function partitionsOf(consumer: Program): string[] {
  const owned = new Set<string>();
  for (const line of consumer.lines) {
    const [, event, partitions] = /^(assigned|revoked) (.+)/.exec(line) ?? [];
    for (const partition of partitions?.split(',') ?? []) {
      if (event === 'assigned') owned.add(partition);
      else owned.delete(partition);
    }
  }
  return [...owned].sort();
}

/** Waits until the consumers have equal shares of all partitions. */
export function untilShared(consumers: readonly Program[], partitions: number): Promise<void> {
  return consumers.at(-1)!.until('equal shares of the partitions', () => {
    const shares = consumers.map(partitionsOf);
    return (
      new Set(shares.flat()).size === partitions && shares.every((own) => own.length * shares.length === partitions)
    );
  });
}
