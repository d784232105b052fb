/**
 * Measures a group's run() on backlogs. Each load has two sides, which take turns at going first.
 * Kafka starts only for the last load, so that it does not disturb the others.
 */
import { mkdir } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import type { Client } from '../../src/client/index.ts';
import { BenchCluster, durabilityOf } from '../bench-cluster.ts';
import { connectTo, VALUES } from '../load.ts';
import { makeValues } from '../payload.ts';
import { PEER_TEXTS } from '../peers/index.ts';
import { type KafkaSettings, kafka } from '../peers/kafka.ts';
import { PeersDir } from '../peers/peers-dir.ts';
import { ratioOf } from '../peers/ratios.ts';
import { copy, fillInBatches } from '../pipelines/copies.ts';
import { fillKafka, readWithEachBatch } from '../pipelines/kafka.ts';
import { fill, readInLoop, readWithRun } from '../pipelines/logdrive.ts';
import { type Backlog, Meter } from '../pipelines/meter.ts';
import { type Figure, figureOf } from '../result.ts';
import { defineScenario, nameOfRepeat, type Scenario } from '../scenario.ts';
import { turns } from '../turns.ts';

const NODES = 3;
const SIZE = 100;
const SINK_MS = 5;
const RECORD_MS = 10;
const PARTITIONS = 8;
/** The slow handlers need ten seconds for this many records of a partition. */
const SLOW_RECORDS_MAX = 1_000;
const COPIED_SIZE = 1_024;
const TARGET_RATIOS = {
  sink: 50,
  'slow records': 7,
  'empty handler': 1,
  'batches of 1000': 0.25,
  'batches of 1': 0.2,
} as const;
const PARTS: readonly string[] = ['all', 'reading', 'exactly-once'];
const RATE = { unit: 'records/s', better: 'higher' } as const;

interface Side {
  readonly name: string;
  read(meter: Meter): Promise<void>;
}

interface Load {
  readonly name: keyof typeof TARGET_RATIOS;
  readonly backlog: Backlog;
  readonly sides: readonly [Side, Side];
}

/** The rates of both sides, one for each repeat. */
type Rates = readonly [number[], number[]];

export const pipelines: Scenario = defineScenario({
  name: 'pipelines',
  description: 'run() on a backlog: a slow sink, parallel partitions, exactlyOnce, and beside kafkajs.',
  options: {
    records: { default: 100_000, least: 2, description: 'records in the backlog' },
    seconds: { default: 3, least: 0.1, description: 'seconds of one measurement' },
    repeats: { default: 5, least: 1, description: 'repeats, after one that is not counted' },
    compare: { default: 1, least: 0, description: '0 skips Kafka' },
  },
  texts: {
    only: { default: 'all', description: `the loads to measure: ${PARTS.join(', ')}`, check: checkPart },
    'peers-dir': PEER_TEXTS['peers-dir'],
  },
  async run(context, { records, seconds, repeats, compare }, texts) {
    async function measure({ name, backlog, sides }: Load): Promise<Rates> {
      const rates: Rates = [[], []];
      for (const { side: at, repeat, isCounted } of turns([0, 1] as const, repeats)) {
        const meter = new Meter(backlog, seconds);
        await sides[at].read(meter);
        context.log(`${nameOfRepeat(repeat)}, ${name}, ${sides[at].name}: ${Math.round(meter.perSecond)} records/s`);
        if (isCounted) rates[at].push(meter.perSecond);
      }
      return rates;
    }

    const cluster = await BenchCluster.start(context, { nodes: NODES, name: 'logdrive' });
    const client = await connectTo(context, cluster);
    const durability = durabilityOf(NODES, context.machine.fileSystem);
    const figures: Figure[] = [];
    if (texts.only !== 'reading') {
      for (const load of await copyLoads(cluster, client, records))
        figures.push(...figuresOf(load, await measure(load)));
    }
    if (texts.only === 'exactly-once') return { durability, figures };

    const values = makeValues(VALUES, SIZE);
    const deep: Backlog = { topic: 'deep', partitions: 1, records };
    const wide: Backlog = { topic: 'wide', partitions: PARTITIONS, records: Math.min(records, SLOW_RECORDS_MAX) };
    for (const backlog of [deep, wide]) {
      await cluster.createTopic(backlog.topic, backlog.partitions);
      await fill(client, backlog, values);
      await cluster.checkTail(backlog.topic, backlog.records);
    }
    context.log('the backlogs are appended');

    const run = (callMs: number): Side => ({
      name: 'run()',
      read: (meter) => readWithRun(client, deep, meter, { callMs }),
    });
    const loop: Side = { name: 'loop', read: (meter) => readInLoop(client, deep, meter, SINK_MS) };
    const parallel = (concurrency: number): Side => ({
      name: `concurrency ${concurrency}`,
      read: (meter) => readWithRun(client, wide, meter, { callMs: RECORD_MS, maxRecords: 1, concurrency }),
    });
    const loads: readonly Load[] = [
      { name: 'sink', backlog: deep, sides: [run(SINK_MS), loop] },
      { name: 'slow records', backlog: wide, sides: [parallel(PARTITIONS), parallel(1)] },
    ];
    for (const load of loads) figures.push(...figuresOf(load, await measure(load)));

    if (compare === 0) return { durability, figures };
    const tools = new PeersDir(resolve(texts['peers-dir']!));
    const notes = (await kafka.missing(tools)).map((each) => `Kafka is skipped; missing: ${each}.`);
    if (notes.length > 0) return { durability, figures, notes };
    const dir = join(context.dir, 'kafka');
    await mkdir(dir);
    const { label: peer, clients } = await kafka.start(context, tools, dir);
    const { label, settings } = clients.find(({ driver }) => driver === 'kafkajs')!;
    const side = { settings: settings as KafkaSettings, tools };
    await fillKafka(context, side, deep, SIZE);
    context.log('the backlog of Kafka is appended');
    const eachBatch: Side = { name: label, read: (meter) => readWithEachBatch(side, deep, meter) };
    const name = 'empty handler';
    const [logdrive, theirs] = await measure({ name, backlog: deep, sides: [run(0), eachBatch] });
    const spec = { name, ...RATE, target: TARGET_RATIOS[name] };
    return { durability, figures, ratios: [ratioOf({ spec, peer, client: label, logdrive, theirs })] };
  },
});

function checkPart(text: string): void {
  if (!PARTS.includes(text)) throw new RangeError(`--only must be one of ${PARTS.join(', ')}, not ${text}`);
}

/** Fills a backlog, and returns the loads that copy it with and without `exactlyOnce`. */
async function copyLoads(cluster: BenchCluster, client: Client, records: number): Promise<Load[]> {
  // The batches are full, and there are at least two, because the first is not timed.
  const backlog: Backlog = { topic: 'input', partitions: 1, records: Math.ceil(records / 2_000) * 2_000 };
  const target = 'output';
  for (const topic of [backlog.topic, target]) await cluster.createTopic(topic, 1);
  await fillInBatches(client, backlog, makeValues(VALUES, COPIED_SIZE));
  return ([1_000, 1] as const).map((maxRecords) => {
    const side = (name: string, exactlyOnce: boolean): Side => ({
      name,
      read: (meter) => copy(client, backlog, meter, { target, maxRecords, exactlyOnce }),
    });
    return {
      name: `batches of ${maxRecords}`,
      backlog,
      sides: [side('exactlyOnce', true), side('append and save', false)],
    };
  });
}

function figuresOf({ name, sides }: Load, rates: Rates): Figure[] {
  const ratios = rates[0].map((perSecond, at) => perSecond / rates[1][at]!);
  return [
    ...sides.map((side, at) => figureOf({ name: `${name}, ${side.name}`, ...RATE }, rates[at]!)),
    figureOf({ name: `${name}, ratio`, unit: 'x', better: 'higher', target: TARGET_RATIOS[name] }, ratios),
  ];
}
