/**
 * Starts the programs of ../apps. The programs for transfers copy each input to the topics NAME-debits and
 * NAME-credits, and precede every third transaction with one that they abort.
 *
 * The programs of CONTINUING_CLIENTS abort the first transaction of each producer, and replace a producer only after a
 * failed call. They therefore make no progress unless a producer can continue after an abort.
 */
import { randomUUID } from 'node:crypto';
import { join, resolve } from 'node:path';
import { type Properties, propertiesText } from '../../../../bench/kafka/apache-kafka.ts';
import { HANG_MS } from '../../../support/real-time.ts';
import { inNode, inPython } from '../../clients/drivers.ts';
import { javaCommand } from '../../support/java.ts';
import { Program } from '../../support/program.ts';
import { type Application, KEYS, type Launch } from './pipeline.ts';

export const CONTINUING_CLIENTS = ['continuing KafkaJS', '@platformatic/kafka', 'aiokafka'] as const;

type ScriptClient = 'librdkafka' | 'KafkaJS' | (typeof CONTINUING_CLIENTS)[number];
export type TransferClient = 'Java' | 'Java with the consumer protocol' | ScriptClient;
export type Bug = 'commits-instead-of-aborting' | 'saves-no-progress' | 'skips-a-credit';

/** A killed member leaves its group soon, but a member that hangs blocks the group until the test fails. */
const MEMBER: Properties = {
  'session.timeout.ms': 6_000,
  'heartbeat.interval.ms': 1_000,
  'max.poll.interval.ms': HANG_MS,
};

const source = (name: string): string => resolve('test/kafka/transactions/apps', name);

const SCRIPTS: Readonly<Record<ScriptClient, readonly string[]>> = {
  librdkafka: inPython('confluent-py', source('transfers-librdkafka.py')),
  KafkaJS: [process.execPath, source('transfers-kafkajs.cjs')],
  'continuing KafkaJS': [process.execPath, source('transfers-kafkajs.cjs')],
  '@platformatic/kafka': inNode('platformatic', source('transfers-platformatic.cjs')),
  aiokafka: inPython('aiokafka', source('transfers-aiokafka.py')),
};

export function transfers(client: TransferClient, bugs: readonly Bug[] = []): Application {
  return {
    outputs: ['debits', 'credits'],
    valueFor: String,
    start(launch) {
      const { name, instance, settings } = launch;
      if (client === 'Java' || client === 'Java with the consumer protocol')
        return new Program(`${name} ${instance}`, [...inJava(client, launch), ...bugs]);
      const continues = client === 'continuing KafkaJS';
      const options = JSON.stringify({ name, instance, settings, member: MEMBER, bugs, continues });
      return new Program(`${name} ${instance}`, [...SCRIPTS[client], options]);
    },
  };
}

function inJava(client: TransferClient, { site, name, instance, settings }: Launch): string[] {
  const properties = propertiesText({
    ...forJava(settings),
    ...(client === 'Java' ? MEMBER : { 'group.protocol': 'consumer' }),
    'group.id': name,
    'transactional.id': `${name}-${instance}`,
    'enable.auto.commit': false,
    'auto.offset.reset': 'earliest',
    'isolation.level': 'read_committed',
  });
  return [...javaCommand(source('Transfers.java'), site.dir), properties];
}

/** Each process has an empty state directory, and therefore a new transactional id. */
export function tally(overrides: Properties = {}): Application {
  return {
    outputs: ['counts', 'copies'],
    valueFor: (input) => `${input}:${Math.floor(input / KEYS) + 1}`,
    start({ site, name, instance, settings }) {
      const properties = propertiesText({
        ...forJava(settings),
        ...MEMBER,
        'application.id': name,
        'processing.guarantee': 'exactly_once_v2',
        'state.dir': join(site.dir, randomUUID()),
        // Every update of a count reaches the outputs.
        'statestore.cache.max.bytes': 0,
        'commit.interval.ms': 500,
        ...overrides,
      });
      return new Program(`${name} ${instance}`, [...javaCommand(source('Tally.java'), site.dir), properties]);
    },
  };
}

function forJava(settings: Properties): Properties {
  const { 'ssl.ca.location': ca, 'sasl.username': user, 'sasl.password': password, ...rest } = settings;
  if (ca === undefined) return rest;
  const module = 'org.apache.kafka.common.security.plain.PlainLoginModule';
  return {
    ...rest,
    'ssl.truststore.type': 'PEM',
    'ssl.truststore.location': ca,
    'sasl.jaas.config': `${module} required username="${user}" password="${password}";`,
  };
}
