/** Measures the duration of one append, or of one small read, while there is no other load. */
import { BenchCluster, durabilityOf, type Look } from '../bench-cluster.ts';
import { connectTo, VALUES } from '../load.ts';
import { makeValues } from '../payload.ts';
import { type Figure, figureOf } from '../result.ts';
import { type BenchContext, defineScenario, nameOfRepeat, type Scenario } from '../scenario.ts';
import { distributionOf } from '../statistics.ts';
import { turns } from '../turns.ts';
import { WARM_UP_OPERATIONS, warmUp } from '../warm-up.ts';

const TARGET_P50_MS = 1.5;
const WARM_UP_LANES = 16;
const TOPIC = 'latency';

export const latency: Scenario = defineScenario({
  name: 'latency',
  description: 'One record in flight: time to its acknowledgement.',
  options: {
    size: { default: 100, least: 1, description: 'bytes of a record' },
    seconds: { default: 3, least: 0.1, description: 'seconds of a repeat' },
    nodes: { default: 3, least: 1, description: 'nodes of the cluster' },
    repeats: { default: 5, least: 1, description: 'repeats, after one that is not counted' },
    reads: { default: 0, least: 0, description: '1 times the read of one record instead, at two read levels' },
  },
  async run(context, { size, seconds, nodes, repeats, reads }) {
    const values = makeValues(VALUES, size);
    const cluster = await BenchCluster.start(context, { nodes });
    const client = await connectTo(context, cluster);
    await cluster.createTopic(TOPIC);
    const topic = client.topic(TOPIC);
    const durability = durabilityOf(nodes, context.machine.fileSystem);
    if (reads > 0) {
      await topic.append({ value: values[0]! });
      const before = await cluster.look();
      const figures = await timeReads(context, cluster, seconds, repeats);
      const processes = cluster.useBetween(before, await cluster.look());
      return { durability, figures, processes, notes: ['There is one read at a time, and no append.'] };
    }
    const producer = topic.producer();
    const ways = [
      { name: 'append()', send: (value: Uint8Array) => topic.append({ value }) },
      { name: 'producer.send()', send: (value: Uint8Array) => producer.send({ value }) },
    ].map((way) => ({ ...way, p50s: [] as number[], p99s: [] as number[], all: [] as number[] }));
    const cold = await warmUp(1, () => topic.append({ value: values[0]! }));
    let acked = WARM_UP_OPERATIONS;
    let before: Look | undefined;
    for (let repeat = 0; repeat <= repeats; repeat++) {
      if (repeat === 1) before = await cluster.look();
      for (const way of ways) {
        const samples = await oneAfterTheOther((n) => way.send(values[n % VALUES]!), seconds);
        acked += samples.length;
        const { p50, p99 } = distributionOf(samples);
        context.log(`${nameOfRepeat(repeat)}, ${way.name}: p50 ${p50.toFixed(3)} ms`);
        if (repeat === 0) continue;
        way.p50s.push(p50);
        way.p99s.push(p99);
        // The samples are added one by one, because push(...samples) with too many arguments overflows the stack.
        for (const sample of samples) way.all.push(sample);
      }
    }
    await cluster.checkTail(TOPIC, acked);
    const after = await cluster.look();
    return {
      durability,
      figures: [
        ...ways.flatMap(({ name, p50s, p99s }) => [
          figureOf({ name: `${name} p50`, unit: 'ms', better: 'lower', target: TARGET_P50_MS }, p50s),
          figureOf({ name: `${name} p99`, unit: 'ms', better: 'lower' }, p99s),
        ]),
        figureOf({ name: 'append() p50, cold', unit: 'ms', better: 'lower' }, [cold.p50Ms]),
      ],
      distributions: ways.map(({ name, all }) => ({ name, unit: 'ms', ...distributionOf(all) })),
      processes: cluster.useBetween(before!, after),
      notes: ['There is one append at a time, so no append waits for another.', inlineNote(before!, after)],
    };
  },
});

interface ReadWay {
  readonly name: string;
  readonly read: () => Promise<unknown>;
  readonly p50s: number[];
  readonly cpuMicros: number[];
}

/** Reads the topic's only record through the leader and through a follower, at the default level and at `any`. */
async function timeReads(
  context: BenchContext,
  cluster: BenchCluster,
  seconds: number,
  repeats: number,
): Promise<Figure[]> {
  const leader = await cluster.leaderOf(TOPIC);
  const follower = cluster.nodes.find((node) => node !== leader);
  const ways: ReadWay[] = [];
  for (const [role, node] of Object.entries({ leader, ...(follower && { follower }) })) {
    const topic = (await connectTo(context, { servers: [`ws://${node.address}`] }, { discover: false })).topic(TOPIC);
    for (const level of [undefined, 'any'] as const) {
      const read = (): Promise<unknown> => topic.read(level && { level });
      const name = `read() on a ${role}, ${level ?? 'default'}`;
      ways.push({ name, read, p50s: [], cpuMicros: [] });
    }
  }
  await warmUp(WARM_UP_LANES, (lane) => ways[lane % ways.length]!.read());
  const cpuSeconds = async (): Promise<number> =>
    (await cluster.look()).nodes.reduce((sum, { sample }) => sum + sample.cpuSeconds, 0);
  for (const { side, isCounted } of turns(ways, repeats)) {
    const before = await cpuSeconds();
    const samples = await oneAfterTheOther(side.read, seconds);
    if (!isCounted) continue;
    side.cpuMicros.push((1e6 * ((await cpuSeconds()) - before)) / samples.length);
    side.p50s.push(distributionOf(samples).p50);
  }
  return ways.flatMap(({ name, p50s, cpuMicros }) => [
    figureOf({ name: `${name}, p50`, unit: 'ms', better: 'lower' }, p50s),
    figureOf({ name: `${name}, CPU time of all nodes`, unit: 'µs', better: 'lower' }, cpuMicros),
  ]);
}

function inlineNote(before: Look, after: Look): string {
  const total = ({ nodes }: Look, name: string): number =>
    nodes.reduce((sum, { scrape }) => sum + (scrape.get(name) ?? 0), 0);
  const grown = (name: string): number => total(after, name) - total(before, name);
  return `${grown('logdrive_wal_inline_flushes_total')} of ${grown('logdrive_wal_flushes_total')} flushes ran inline.`;
}

export async function oneAfterTheOther(send: (n: number) => Promise<unknown>, seconds: number): Promise<number[]> {
  const samples: number[] = [];
  const untilMs = performance.now() + seconds * 1_000;
  let nowMs = performance.now();
  while (nowMs < untilMs) {
    await send(samples.length);
    const doneMs = performance.now();
    samples.push(doneMs - nowMs);
    nowMs = doneMs;
  }
  return samples;
}
