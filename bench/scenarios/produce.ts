/** Measures acknowledged records per second with producers that send batches. */
import type { ProducerOptions } from '../../src/client/index.ts';
import { BenchCluster, durabilityOf, type Look } from '../bench-cluster.ts';
import { connectTo, produceRate, VALUES } from '../load.ts';
import { makeValues } from '../payload.ts';
import { buildPipe } from '../pipe-limit.ts';
import { type Figure, figureOf } from '../result.ts';
import { defineScenario, nameOfRepeat, type Scenario } from '../scenario.ts';

const TARGET_RECORDS_PER_SECOND = 400_000;
const TARGET_SIZE = 100;
/** Record size and chunk size for the comparison with limit-pipe.c. */
const PIPE_NODES = 3;
const PIPE_CHUNK_BYTES = 1024 * 1024;
/** Target as a fraction of the limit, for records of at least 1 KiB. */
const TARGET_SHARE = 0.6;
const SHARE_SIZE_MIN = 1_000;

export const produce: Scenario = defineScenario({
  name: 'produce',
  description: 'Producers that send batches: acknowledged records per second.',
  options: {
    size: { default: 100, least: 1, description: 'bytes of a record' },
    records: { default: 1_000_000, least: 1, description: 'records per repeat, for all producers together' },
    producers: { default: 1, least: 1, description: 'producers, all in one client process' },
    inflight: { default: 0, least: 0, description: 'batches in flight per producer; 0: default of the client' },
    batch: { default: 0, least: 0, description: 'maximum number of records per batch; 0: default of the client' },
    nodes: { default: 3, least: 1, description: 'nodes of the cluster' },
    repeats: { default: 5, least: 1, description: 'repeats, after one that is not counted' },
  },
  async run(context, options) {
    const { size, records, producers, inflight, batch, nodes, repeats } = options;
    const values = makeValues(VALUES, size);
    const cluster = await BenchCluster.start(context, { nodes });
    const client = await connectTo(context, cluster);
    const settings: ProducerOptions = {
      ...(inflight > 0 && { maxInFlight: inflight }),
      ...(batch > 0 && { maxBatchRecords: batch }),
    };
    const each = Math.ceil(records / producers);
    const pipe = nodes === PIPE_NODES ? await buildPipe(context) : undefined;
    const limits: number[] = [];
    const samples: number[] = [];
    let before: Look | undefined;
    for (let repeat = 0; repeat <= repeats; repeat++) {
      // The first repeat is a warm-up for the nodes and the client.
      if (repeat === 1) before = await cluster.look();
      const load = { topic: `produce-${repeat}`, values, producers, each };
      const perSecond = await produceRate(cluster, client, load, settings);
      context.log(`${nameOfRepeat(repeat)}: ${Math.round(perSecond)} records/s`);
      // The limit is measured next to each repeat, so that both are affected by other programs.
      const limit = await pipe?.(PIPE_CHUNK_BYTES);
      if (repeat === 0) continue;
      samples.push(perSecond);
      if (limit !== undefined) limits.push(limit);
    }
    const isTarget = size === TARGET_SIZE && nodes === 3;
    return {
      durability: durabilityOf(nodes, context.machine.fileSystem),
      figures: [
        figureOf(
          {
            name: 'acknowledged',
            unit: 'records/s',
            better: 'higher',
            ...(isTarget && { target: TARGET_RECORDS_PER_SECOND }),
          },
          samples,
        ),
        figureOf(
          { name: 'acknowledged values', unit: 'MB/s', better: 'higher' },
          samples.map((perSecond) => (perSecond * size) / 1e6),
        ),
        ...(limits.length === 0 ? [] : pipeFigures(samples, limits, size)),
      ],
      processes: cluster.useBetween(before!, await cluster.look()),
    };
  },
});

function pipeFigures(perSecond: readonly number[], limits: readonly number[], size: number): Figure[] {
  const target = size >= SHARE_SIZE_MIN ? { target: TARGET_SHARE } : {};
  return [
    figureOf({ name: 'the topology in C, 1 MiB a flush', unit: 'MB/s', better: 'higher' }, limits),
    figureOf(
      { name: 'share of it', unit: 'x', better: 'higher', ...target },
      limits.map((limit, at) => (perSecond[at]! * size) / 1e6 / limit),
    ),
  ];
}
