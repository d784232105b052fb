/** The loads of the scenario `kafka`. Each runs one round on a new topic, and returns its figures. */
import type { FigureSpec } from '../result.ts';
import type { Properties } from './apache-kafka.ts';
import type { JavaLoad } from './java-load.ts';
import type { LibrdkafkaLoad } from './librdkafka-load.ts';
import { type System, storedBytes, usageOf } from './systems.ts';
import { repeatFor, type Target, type Transfer } from './transfer.ts';

/** A target is for the ratio of the two sides. */
export type Sample = readonly [spec: FigureSpec, value: number];

export interface Round extends Target {
  readonly system: System;
  readonly librdkafka: LibrdkafkaLoad;
  readonly java: JavaLoad;
  /** A time of the wall clock before the creation of the topic. */
  readonly beganAtMs: number;
  readonly seconds: number;
  readonly isCounted: boolean;
}

export interface Load {
  readonly client: 'librdkafka' | 'java';
  readonly partitions: number;
  /** Compares logdrive's shared port with its ordinary port, instead of logdrive with Kafka. */
  readonly comparesPorts?: true;
  run(round: Round): Promise<Sample[]>;
}

export const LOADS: Readonly<Record<string, Load>> = {
  small: { client: 'librdkafka', partitions: 3, run: smallRecords },
  lz4: compressed('lz4'),
  zstd: compressed('zstd'),
  snappy: compressed('snappy'),
  java: { client: 'java', partitions: 12, run: javaDefaults },
  idle: { client: 'java', partitions: 250, run: idlePartitions },
  'small-transactions': { client: 'java', partitions: 3, run: smallTransactions },
  'bulk-transactions': { client: 'librdkafka', partitions: 3, run: bulkTransactions },
  'shared-batches': bothPorts(500, 1.4),
  'shared-singles': bothPorts(1, 2.5),
};

async function smallRecords(round: Round): Promise<Sample[]> {
  const produced = await round.librdkafka.produce(round, round.seconds, 'bytes');
  return [
    rate('produce 100 B', produced),
    rate('consume 100 B', await readBack(round, produced)),
    await memory('memory after the load', round.system),
  ];
}

function compressed(codec: string): Load {
  const name = `JSON with ${codec}`;
  const run = async (round: Round): Promise<Sample[]> => {
    const produced = await round.librdkafka.produce(round, round.seconds, 'events', { 'compression.type': codec });
    const consumed = await readBack(round, produced);
    return [
      rate(`produce ${name}`, produced),
      rate(`consume ${name}`, consumed),
      ...sizes(name, round, produced, consumed),
    ];
  };
  return { client: 'librdkafka', partitions: 12, run };
}

async function javaDefaults(round: Round): Promise<Sample[]> {
  const name = "JSON with Java's defaults";
  const produced = await round.java.run('produce', round, round.seconds);
  const consumed = await round.librdkafka.consume(round, produced.records);
  return [rate(`produce ${name}`, produced), ...sizes(name, round, produced, consumed)];
}

async function idlePartitions(round: Round): Promise<Sample[]> {
  const { bytes, records } = await round.java.run('follow', round, round.seconds);
  return [size('sent with idle partitions', bytes / records)];
}

async function smallTransactions(round: Round): Promise<Sample[]> {
  const { records: transactions, seconds } = await round.java.run('transact', round, round.seconds);
  return [[{ name: 'transactions of 3 records', unit: 'transactions/s', better: 'higher' }, transactions / seconds]];
}

async function bulkTransactions(round: Round): Promise<Sample[]> {
  const produce = async (settings: Properties): Promise<{ perSecond: number; micros: number }> => {
    const before = await usageOf(round.system, 'cpuSeconds');
    const { records, seconds } = await round.librdkafka.produce(round, round.seconds, 'bytes', settings);
    const cpuSeconds = (await usageOf(round.system, 'cpuSeconds')) - before;
    return { perSecond: Math.round(records / seconds), micros: (cpuSeconds * 1e6) / records };
  };
  const plain = await produce({});
  const { perSecond, micros } = await produce({ 'transactional.id': round.topic });
  return [
    [{ name: 'transactions of 100,000 records', unit: 'records/s', better: 'higher' }, perSecond],
    [{ name: 'CPU time in transactions', unit: 'µs/record', better: 'lower' }, micros],
    [{ name: 'CPU time relative to plain appends', unit: 'times', better: 'lower' }, micros / plain.micros],
  ];
}

function bothPorts(batch: number, target: number): Load {
  // A longer queue would take minutes to drain as single records.
  const settings = { 'batch.num.messages': batch, 'queue.buffering.max.messages': 100 * batch };
  const run = async (round: Round): Promise<Sample[]> => {
    const before = await usageOf(round.system, 'cpuSeconds');
    const { records } = await round.librdkafka.produce(round, round.seconds, 'bytes', settings);
    await round.librdkafka.consume(round, records);
    const micros = ((await usageOf(round.system, 'cpuSeconds')) - before) * 1e6;
    return [
      [{ name: `CPU time in batches of ${batch}`, unit: 'µs/record', better: 'lower', target }, micros / records],
    ];
  };
  return { client: 'librdkafka', partitions: 3, comparesPorts: true, run };
}

/** Each pass has a new consumer, because a seek would wait for the fetch that is pending at the tail. */
function readBack(round: Round, { records }: Transfer): Promise<Transfer> {
  return repeatFor(round.isCounted ? round.seconds : 0, () => round.librdkafka.consume(round, records));
}

function rate(name: string, { records, seconds }: Transfer): Sample {
  return [{ name, unit: 'records/s', better: 'higher', target: 0.9 }, Math.round(records / seconds)];
}

function size(name: string, bytes: number): Sample {
  return [{ name, unit: 'B/record', better: 'lower', target: 1.1 }, bytes];
}

function sizes(name: string, { system, beganAtMs }: Round, produced: Transfer, consumed: Transfer): Sample[] {
  return [
    size(`stored ${name}`, storedBytes(system, beganAtMs) / produced.records),
    size(`sent ${name}`, consumed.bytes / consumed.records),
  ];
}

export async function memory(name: string, system: System): Promise<Sample> {
  return [{ name, unit: 'MiB', better: 'lower', target: 0.33 }, (await usageOf(system, 'rssBytes')) / 2 ** 20];
}
