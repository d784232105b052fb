/**
 * Many small streams in one topic: the memory that a node needs for each, appends to many of them at random, the time
 * to the first record of any stream, and readers that follow a stream each.
 */
import { setTimeout as delay } from 'node:timers/promises';
import type { Client } from '../../src/client/index.ts';
import { BenchCluster, durabilityOf } from '../bench-cluster.ts';
import { connectTo, VALUES } from '../load.ts';
import { makeValues } from '../payload.ts';
import { type Figure, type FigureSpec, figureOf } from '../result.ts';
import { defineScenario, nameOfRepeat, type Scenario } from '../scenario.ts';
import type { Scrape } from '../scrape.ts';
import { distributionOf } from '../statistics.ts';
import { Followers } from '../streams/followers.ts';

const TOPIC = 'streams';
/** The targets for a million streams on three nodes. */
const TARGETS = { streamBytes: 50, appendsPerSecond: 100_000, firstRecordMs: 20, deliveryMs: 20 };
const INDEXED_MS_MAX = 30_000;
const POLL_MS = 20;

export const streams: Scenario = defineScenario({
  name: 'streams',
  description:
    'A topic with a million streams: memory, appends, time to a first record, and readers of single streams.',
  options: {
    size: { default: 256, least: 8, description: 'bytes of a record' },
    streams: { default: 1_000_000, least: 1, description: 'streams, with one record each at first' },
    busy: { default: 100_000, least: 1, description: 'streams that get more records, at random' },
    records: { default: 500_000, least: 1, description: 'records for them in a repeat' },
    reads: { default: 2_000, least: 1, description: 'streams that are read in a repeat, one after the other' },
    subscribers: { default: 10_000, least: 1, description: 'readers that follow a stream each' },
    rate: { default: 10_000, least: 1, description: 'records a second for them' },
    seconds: { default: 5, least: 1, description: 'seconds of a repeat with them' },
    partitions: { default: 3, least: 1, description: 'partitions of the topic' },
    nodes: { default: 3, least: 1, description: 'nodes of the cluster' },
    repeats: { default: 3, least: 1, description: 'repeats, after one that is not counted' },
  },
  async run(context, options) {
    const { size, streams: count, busy, records, reads, subscribers, rate, seconds, nodes, repeats } = options;
    const cluster = await BenchCluster.start(context, { nodes });
    const client = await connectTo(context, cluster);
    await cluster.createTopic(TOPIC, options.partitions, { streams: true });
    const before = await cluster.look();
    const load = loadOf(size);
    await append(client, load, count, (n) => n);
    const scrapes = await untilIndexed(cluster, count);
    const streamBytes = Math.max(...scrapes.map(tableBytes)) / count;
    context.log(`${count} streams take ${streamBytes.toFixed(1)} bytes of memory each`);
    const repeated = async (what: string, unit: string, measure: () => Promise<number>): Promise<number[]> => {
      const samples: number[] = [];
      for (let repeat = 0; repeat <= repeats; repeat++) {
        const sample = await measure();
        context.log(`${what}, ${nameOfRepeat(repeat)}: ${sample.toFixed(1)} ${unit}`);
        if (repeat > 0) samples.push(sample);
      }
      return samples;
    };
    const appends = await repeated('appends', 'records/s', () =>
      append(client, load, records, () => load.random(busy)),
    );
    const firstMs: number[] = [];
    const first = await repeated('first record, p99', 'ms', async () => {
      const tookMs = await readFirst(client, reads, () => load.random(count));
      firstMs.push(...tookMs);
      return distributionOf(tookMs).p99;
    });
    const restarts = await repeated('restart', 'ms', async () => {
      const [node] = cluster.nodes;
      await node!.kill();
      const begunMs = performance.now();
      node!.start();
      await node!.ready();
      await untilIndexed(cluster, count);
      return performance.now() - begunMs;
    });
    const followers = await Followers.start(context, cluster, client, {
      ...{ topic: TOPIC, subscribers, size, perSecond: rate, nameOf },
    });
    context.log(`${subscribers} readers follow a stream each`);
    const [ackedMs, deliveredMs]: [number[], number[]] = [[], []];
    const delivered = await repeated('delivery, p99', 'ms', async () => {
      const run = await followers.run(seconds);
      for (const ms of run.ackedMs) ackedMs.push(ms);
      for (const ms of run.deliveredMs) deliveredMs.push(ms);
      return distributionOf(run.deliveredMs).p99;
    });
    const isTarget = count === 1_000_000 && nodes === 3;
    const figure = (spec: FigureSpec, samples: readonly number[]): Figure => {
      const { target, ...rest } = spec;
      return figureOf(isTarget && target !== undefined ? { ...rest, target } : rest, samples);
    };
    const ms = { unit: 'ms', better: 'lower' } as const;
    return {
      durability: durabilityOf(nodes, context.machine.fileSystem),
      figures: [
        figure({ name: 'memory of a stream', unit: 'B', better: 'lower', target: TARGETS.streamBytes }, [streamBytes]),
        figure(
          { name: 'appended at random', unit: 'records/s', better: 'higher', target: TARGETS.appendsPerSecond },
          appends,
        ),
        figure({ name: 'first record of any stream, p99', ...ms, target: TARGETS.firstRecordMs }, first),
        figure({ name: 'restart of a node until all streams are there', ...ms }, restarts),
        figure({ name: 'due to delivered, p99', ...ms, target: TARGETS.deliveryMs }, delivered),
      ],
      distributions: [
        { name: 'first record of any stream', unit: 'ms', ...distributionOf(firstMs) },
        { name: 'due to acknowledged', unit: 'ms', ...distributionOf(ackedMs) },
        { name: 'due to delivered', unit: 'ms', ...distributionOf(deliveredMs) },
      ],
      processes: cluster.useBetween(before, await cluster.look()),
      notes: [
        'The memory of a stream is its share of the table of streams. New records take 12 bytes more until they are in a file.',
        'One client process appends all records, and receives them.',
      ],
    };
  },
});

interface Load {
  readonly values: readonly Uint8Array[];
  /** A number below `max`, the same ones in every run. */
  random(max: number): number;
}

function loadOf(size: number): Load {
  let state = 0x2545f491;
  return {
    // The first bytes are those of a record that Followers ignores.
    values: makeValues(VALUES, size).map((value) => value.fill(0, 0, 4)),
    random: (max) => {
      state = (Math.imul(state, 1_664_525) + 1_013_904_223) >>> 0;
      return Math.floor((state / 2 ** 32) * max);
    },
  };
}

function nameOf(stream: number): string {
  return `room-${stream}`;
}

/** Appends a record to the stream that `next` returns, `count` times. @returns records per second. */
async function append(client: Client, { values }: Load, count: number, next: (n: number) => number): Promise<number> {
  const producer = client.topic(TOPIC).producer();
  const begunMs = performance.now();
  for (let n = 0; n < count; n += 1) {
    const record = { key: Buffer.from(nameOf(next(n))), value: values[n % values.length]! };
    if (!producer.enqueue(record)) await producer.drained();
  }
  await producer.flush();
  const perSecond = (count * 1_000) / (performance.now() - begunMs);
  await producer.close();
  return perSecond;
}

/** @returns ms until the first record of each was received. */
async function readFirst(client: Client, count: number, next: () => number): Promise<readonly number[]> {
  const tookMs: number[] = [];
  for (let n = 0; n < count; n += 1) {
    const name = nameOf(next());
    const begunMs = performance.now();
    const records = client.topic(TOPIC).stream(name).read({ follow: false });
    const { value: record } = await records[Symbol.asyncIterator]().next();
    tookMs.push(performance.now() - begunMs);
    if (record?.key !== name) throw new Error(`stream ${name} begins with ${JSON.stringify(record?.key)}`);
  }
  return tookMs;
}

/** Resolves with the metrics of all nodes once each has `count` streams. */
async function untilIndexed(cluster: BenchCluster, count: number): Promise<readonly Scrape[]> {
  for (const deadlineMs = performance.now() + INDEXED_MS_MAX; ; await delay(POLL_MS)) {
    const scrapes = await Promise.all(cluster.nodes.map((node) => node.scrape()));
    if (scrapes.every((scrape) => scrape.get('logdrive_streams') === count)) return scrapes;
    if (performance.now() > deadlineMs)
      throw new Error(`the nodes do not have ${count} streams after ${INDEXED_MS_MAX} ms`);
  }
}

function tableBytes(scrape: Scrape): number {
  return scrape.get('logdrive_streams_bytes{where="table"}')!;
}
