/**
 * Compares many topics with one topic on the same cluster: throughput, single appends with one in flight per topic, and
 * latency at a low rate per topic. Each load begins with a warm-up.
 */
import type { Client, Producer } from '../../src/client/index.ts';
import { BenchCluster, durabilityOf } from '../bench-cluster.ts';
import { connectTo, VALUES } from '../load.ts';
import { makeValues } from '../payload.ts';
import { forEachBelow } from '../peers/pace.ts';
import { type Figure, figureOf } from '../result.ts';
import { type BenchContext, defineScenario, type OptionValues, type Scenario } from '../scenario.ts';
import { Schedule } from '../schedule.ts';
import { distributionOf } from '../statistics.ts';
import { warmUp } from '../warm-up.ts';

const COUNTS = [1, 100, 1_000];
const TARGET_THROUGHPUT_SHARE = 0.5;
const TARGET_P99_RATIO = 5;
/** Maximum length of the queue in seconds of work. Appends that wait longer would time out. */
const QUEUE_SECONDS_MAX = 15;
/** If a load at a fixed rate ends later than planned by this factor, the cluster is saturated. */
const LATE_FACTOR = 1.1;
/** How often the rate is halved to find one that the cluster can sustain. */
const HALVINGS_MAX = 6;

const OPTIONS = {
  size: { default: 100, least: 1, description: 'bytes of a record' },
  most: { default: 1_000, least: 1, description: `topics at the end; the steps are ${COUNTS.join(', ')}` },
  records: { default: 1_000_000, least: 1, description: 'records for the throughput, over all topics' },
  rate: { default: 10, least: 1, description: 'appends per second and topic, for the latency' },
  seconds: { default: 5, least: 1, description: 'duration of each load with single appends in seconds' },
  warm: { default: 3, least: 0, description: 'seconds at a fixed rate that are not counted' },
  together: { default: 250, least: 1, description: 'requests to create a topic that are in flight at once' },
  nodes: { default: 3, least: 1, description: 'nodes of the cluster' },
} as const;

interface Topics {
  readonly cluster: BenchCluster;
  readonly client: Client;
  readonly values: readonly Uint8Array[];
  readonly names: string[];
}

/** Results for one number of topics. */
interface Found {
  readonly perSecond: number;
  readonly p99: number;
  readonly figures: readonly Figure[];
  readonly notes: readonly string[];
}

export const topics: Scenario = defineScenario({
  name: 'topics',
  description: 'Many topics: throughput and latency, compared with one topic.',
  options: OPTIONS,
  async run(context, options) {
    const { nodes, most, size } = options;
    const cluster = await BenchCluster.start(context, { nodes });
    const client = await connectTo(context, cluster);
    const all: Topics = { cluster, client, values: makeValues(VALUES, size), names: [] };
    const figures: Figure[] = [];
    const notes: string[] = [];
    let alone: Found | undefined;
    for (const count of [...COUNTS.filter((each) => each < most), most]) {
      const found = await measure(context, all, count, options);
      figures.push(...found.figures);
      notes.push(...found.notes);
      alone ??= found;
      if (count !== most) continue;
      const label = labelOf(count);
      const share = { unit: 'x', better: 'higher', target: TARGET_THROUGHPUT_SHARE } as const;
      const ratio = { unit: 'x', better: 'lower', target: TARGET_P99_RATIO } as const;
      figures.push(
        figureOf({ name: `${label} to one, acknowledged`, ...share }, [found.perSecond / alone.perSecond]),
        figureOf({ name: `${label} to one, p99`, ...ratio }, [found.p99 / alone.p99]),
      );
    }
    return { durability: durabilityOf(nodes, context.machine.fileSystem), figures, notes };
  },
});

function labelOf(count: number): string {
  return `${count.toLocaleString('en')} topics`;
}

/** Measures one number of topics: throughput, then one append in flight per topic, then a fixed rate. */
async function measure(
  context: Pick<BenchContext, 'log'>,
  all: Topics,
  count: number,
  { records, rate, seconds, warm, together }: OptionValues<typeof OPTIONS>,
): Promise<Found> {
  const label = labelOf(count);
  const createMs = await create(all, count, together);
  await busy(all, Math.ceil(records / 10));
  const perSecond = await busy(all, records);
  context.log(`${label}: ${Math.round(perSecond)} records/s`);
  const single = await oneInFlight(all, seconds);
  context.log(
    `${label}: ${Math.round(single.perSecond)} appends/s, ${single.cpuMicros.toFixed(0)} us of processor time each`,
  );
  const run = { warm, seconds, most: single.perSecond * QUEUE_SECONDS_MAX };
  const open = await steady(all, rate, run);
  const { p50, p99 } = distributionOf(open.tookMs);
  const asked = `${label}, ${rate}/s each`;
  const isSaturated = isMoreThanItTakes(open);
  const saturation = `${asked}: saturated at ${Math.round(open.perSecond)} appends/s; its times are those of the queue`;
  context.log(isSaturated ? saturation : `${asked}: p50 ${p50.toFixed(2)} p99 ${p99.toFixed(2)} ms`);
  const figures = [
    figureOf({ name: `${label}, acknowledged`, unit: 'records/s', better: 'higher' }, [perSecond]),
    figureOf({ name: `${label}, one in flight on each`, unit: 'appends/s', better: 'higher' }, [single.perSecond]),
    figureOf({ name: `${label}, processor time of such an append`, unit: 'us', better: 'lower' }, [single.cpuMicros]),
    figureOf({ name: `${asked}, p50`, unit: 'ms', better: 'lower' }, [p50]),
    figureOf({ name: `${asked}, p99`, unit: 'ms', better: 'lower' }, [p99]),
    ...(isSaturated ? await rateHeld(context, all, rate, run) : []),
    ...(createMs === undefined
      ? []
      : [figureOf({ name: `${label}, creating one`, unit: 'ms', better: 'lower' }, [createMs])]),
  ];
  return { perSecond, p99, figures, notes: isSaturated ? [saturation] : [] };
}

function isMoreThanItTakes({ elapsedSeconds, dueSeconds }: Steady): boolean {
  return elapsedSeconds > LATE_FACTOR * dueSeconds;
}

/** Finds the highest of rate/2, rate/4, ... that the cluster sustains, and its latency. */
async function rateHeld(
  context: Pick<BenchContext, 'log'>,
  all: Topics,
  rate: number,
  run: SteadyRun,
): Promise<readonly Figure[]> {
  const label = labelOf(all.names.length);
  for (let halvings = 1; halvings <= HALVINGS_MAX; halvings++) {
    const each = rate / 2 ** halvings;
    const open = await steady(all, each, run);
    if (isMoreThanItTakes(open)) continue;
    const { p50, p99 } = distributionOf(open.tookMs);
    context.log(`${label}, ${each}/s each: held, p50 ${p50.toFixed(2)} p99 ${p99.toFixed(2)} ms`);
    return [
      figureOf({ name: `${label}, a rate that is held`, unit: 'appends/s', better: 'higher' }, [
        each * all.names.length,
      ]),
      figureOf({ name: `${label}, at that rate, p50`, unit: 'ms', better: 'lower' }, [p50]),
      figureOf({ name: `${label}, at that rate, p99`, unit: 'ms', better: 'lower' }, [p99]),
    ];
  }
  return [];
}

/** @returns ms per created topic; undefined if all existed already. */
async function create(
  { cluster, client, names }: Topics,
  count: number,
  together: number,
): Promise<number | undefined> {
  const missing = Array.from({ length: count - names.length }, (_, at) => `topic-${names.length + at}`);
  if (missing.length === 0) return undefined;
  const replicas = cluster.nodes.length;
  const begunMs = performance.now();
  await forEachBelow(missing.length, together, (at) => client.admin.createTopic({ name: missing[at]!, replicas }));
  names.push(...missing);
  return (performance.now() - begunMs) / missing.length;
}

/** Creates a producer for each topic, and waits until it has found its leader. Closes them after `work`. */
async function withProducers<T>(
  { client, names, values }: Topics,
  work: (producers: readonly Producer<Uint8Array, Uint8Array>[]) => Promise<T>,
): Promise<T> {
  const producers = names.map((name) => client.topic(name).producer());
  await Promise.all(producers.map((producer) => producer.send({ value: values[0]! })));
  const result = await work(producers);
  await Promise.all(producers.map((producer) => producer.close()));
  return result;
}

/** Sends records as fast as possible, distributed evenly over the topics. @returns acknowledged records per second. */
function busy(all: Topics, records: number): Promise<number> {
  const { names, values } = all;
  const each = Math.ceil(records / names.length);
  return withProducers(all, async (producers) => {
    const begunMs = performance.now();
    await Promise.all(
      producers.map(async (producer) => {
        for (let n = 0; n < each; n++) {
          if (!producer.enqueue({ value: values[n % VALUES]! })) await producer.drained();
        }
        await producer.flush();
      }),
    );
    return (each * names.length * 1_000) / (performance.now() - begunMs);
  });
}

/** Keeps one append in flight per topic. @returns appends per second and the processor time per append. */
function oneInFlight(
  all: Topics,
  seconds: number,
): Promise<{ readonly perSecond: number; readonly cpuMicros: number }> {
  const { cluster, values } = all;
  return withProducers(all, async (producers) => {
    const appendFor = async (forSeconds: number): Promise<number> => {
      const endMs = performance.now() + forSeconds * 1_000;
      let appends = 0;
      const appendTo = async (producer: (typeof producers)[number]): Promise<void> => {
        while (performance.now() < endMs) {
          await producer.send({ value: values[appends % VALUES]! });
          appends++;
        }
      };
      await Promise.all(producers.map(appendTo));
      return appends;
    };
    await warmUp(producers.length, (lane) => producers[lane]!.send({ value: values[0]! }));
    const before = await cluster.look();
    const begunMs = performance.now();
    const appends = await appendFor(seconds);
    const elapsedMs = performance.now() - begunMs;
    const use = cluster.useBetween(before, await cluster.look());
    const cpuSeconds = use.reduce((sum, process) => sum + process.cpuSeconds, 0);
    return { perSecond: (appends * 1_000) / elapsedMs, cpuMicros: (cpuSeconds * 1e6) / appends };
  });
}

interface Steady {
  /** Time from planned to acknowledged, for each append after the warm-up. */
  readonly tookMs: Float64Array;
  /** The rate of appends, including the warm-up. */
  readonly perSecond: number;
  readonly elapsedSeconds: number;
  /** Planned time of the last append. */
  readonly dueSeconds: number;
}

interface SteadyRun {
  readonly warm: number;
  readonly seconds: number;
  /** Maximum number of appends. */
  readonly most: number;
}

/** Sends single appends at a fixed rate on each topic, distributed evenly. The first `warm` seconds are not counted. */
function steady(all: Topics, rate: number, { warm, seconds, most }: SteadyRun): Promise<Steady> {
  const { names, values } = all;
  return withProducers(all, async (producers) => {
    const perSecond = names.length * rate;
    const count = Math.ceil(Math.min(perSecond * (warm + seconds), most));
    const begunMs = performance.now();
    const tookMs = await new Schedule(perSecond).run(count, (n) =>
      producers[n % names.length]!.send({ value: values[n % VALUES]! }),
    );
    const elapsedSeconds = (performance.now() - begunMs) / 1_000;
    const counted = tookMs.subarray(Math.floor((count * warm) / (warm + seconds)));
    return { tookMs: counted, perSecond: count / elapsedSeconds, elapsedSeconds, dueSeconds: count / perSecond };
  });
}
