/** Measures the time to create partitions, and what idle partitions cost: CPU time, memory, disk space and files. */
import { readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { BenchCluster, durabilityOf, type Look } from '../bench-cluster.ts';
import { connectTo } from '../load.ts';
import { openFilesOf } from '../process-use.ts';
import { type Figure, figureOf } from '../result.ts';
import { type BenchContext, defineScenario, type Scenario } from '../scenario.ts';

const TARGET_PERCENT = 10;
const PARTITIONS_A_TOPIC = 250;
const RECORD_BYTES = 100;
/** Maximum time for background work after the creation, such as balancing of leaders. */
const SETTLE_MS_MAX = 60_000;

export const idle: Scenario = defineScenario({
  name: 'idle',
  description: 'Creating many partitions, and their cost while they are idle.',
  options: {
    partitions: { default: 1_000, least: 1, description: 'partitions' },
    records: { default: 0, least: 0, description: 'records that each partition gets before it is idle' },
    seconds: { default: 30, least: 1, description: 'seconds of the idle time to measure' },
    nodes: { default: 3, least: 1, description: 'nodes, each with a replica of every partition' },
  },
  async run(context, { partitions, records, seconds, nodes }) {
    const cluster = await BenchCluster.start(context, { nodes });
    const empty = await footprintsOf(context, cluster);
    const created: number[] = [];
    for (let left = partitions; left > 0; left -= PARTITIONS_A_TOPIC) {
      const count = Math.min(left, PARTITIONS_A_TOPIC);
      const beganMs = performance.now();
      await cluster.createTopic(`idle-${left}`, count);
      created.push(performance.now() - beganMs);
      context.log(`${count} partitions created in ${created.at(-1)!.toFixed(0)} ms`);
      if (records > 0) await fill(context, cluster, `idle-${left}`, count, records);
    }
    const settledMs = await settle(context, cluster, partitions + 1);
    const before = await cluster.look();
    await delay(seconds * 1_000);
    const after = await cluster.look();
    const full = await footprintsOf(context, cluster);
    const processes = cluster.useBetween(before, after);
    const use = processes
      .filter(({ name }) => name !== 'client')
      .map(({ cpuSeconds, elapsedSeconds }) => (100 * cpuSeconds) / elapsedSeconds);
    const isTarget = partitions >= 1_000 && nodes === 3;
    const grown = (metric: string): number => total(after, metric) - total(before, metric);
    const bytes = grown('logdrive_peer_bytes_sent_total{lane="control"}') / seconds / nodes;
    return {
      durability: durabilityOf(nodes, context.machine.fileSystem),
      figures: [
        figureOf({ name: `creating ${PARTITIONS_A_TOPIC} partitions`, unit: 'ms', better: 'lower' }, created),
        figureOf({ name: 'until all rest', unit: 'ms', better: 'lower' }, [settledMs]),
        figureOf(
          { name: 'of one core, a node', unit: '%', better: 'lower', ...(isTarget && { target: TARGET_PERCENT }) },
          use,
        ),
        ...footprintFigures(empty, full, partitions),
        figureOf({ name: 'sent to peers, a node', unit: 'B/s', better: 'lower' }, [bytes]),
        figureOf({ name: 'elections', unit: 'elections', better: 'lower', target: 0 }, [
          grown('logdrive_raft_elections_total'),
        ]),
      ],
      processes,
      notes: ['Samples of "a node" are one per node, not one per repeat.'],
    };
  },
});

async function fill(
  context: BenchContext,
  cluster: BenchCluster,
  name: string,
  partitions: number,
  records: number,
): Promise<void> {
  const client = await connectTo(context, cluster);
  const [topic, value] = [client.topic(name), new Uint8Array(RECORD_BYTES)];
  for (let record = 0; record < records; record++) {
    await Promise.all(Array.from({ length: partitions }, (_, partition) => topic.append({ value, partition })));
  }
  await client.close();
}

/** What a node occupies. */
interface Footprint {
  readonly memoryBytes: number;
  readonly diskBytes: number;
  readonly openFiles: number;
}

function footprintsOf(context: BenchContext, cluster: BenchCluster): Promise<Footprint[]> {
  return Promise.all(
    cluster.nodes.map(async (node) => ({
      memoryBytes: (await node.sample()).rssBytes,
      diskBytes: await replicaBytesOf(join(context.dir, node.id)),
      openFiles: await openFilesOf(node.pid),
    })),
  );
}

/** The blocks that replicas occupy in a data directory. The reserve and the journal do not grow with partitions. */
async function replicaBytesOf(dir: string): Promise<number> {
  let bytes = 0;
  for (const name of await readdir(dir, { recursive: true })) {
    if (!/^(logs|standing)\//.test(name)) continue;
    try {
      bytes += (await stat(join(dir, name))).blocks * 512;
    } catch (error) {
      // The node has removed the file meanwhile.
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
    }
  }
  return bytes;
}

function footprintFigures(empty: readonly Footprint[], full: readonly Footprint[], partitions: number): Figure[] {
  const figure = (name: string, unit: string, pick: (now: Footprint, before: Footprint) => number): Figure =>
    figureOf(
      { name: `${name}, a node`, unit, better: 'lower' },
      full.map((now, at) => pick(now, empty[at]!)),
    );
  return [
    figure('memory without partitions', 'MB', (_, before) => before.memoryBytes / 1e6),
    figure('memory', 'MB', (now) => now.memoryBytes / 1e6),
    figure('disk space per partition', 'KB', (now, before) => (now.diskBytes - before.diskBytes) / partitions / 1e3),
    figure('open files', 'files', (now) => now.openFiles),
  ];
}

/** Waits until every partition is quiescent on every node. @returns the duration. */
async function settle(context: BenchContext, cluster: BenchCluster, expected: number): Promise<number> {
  const beganMs = performance.now();
  for (;;) {
    const resting = await Promise.all(
      cluster.nodes.map(async (node) => (await node.scrape()).get('logdrive_partitions_resting') ?? 0),
    );
    const elapsedMs = performance.now() - beganMs;
    if (resting.every((count) => count >= expected)) return elapsedMs;
    if (elapsedMs > SETTLE_MS_MAX) {
      context.log(`not all partitions are quiescent: ${resting.join(', ')} of ${expected}`);
      return elapsedMs;
    }
    await delay(100);
  }
}

function total({ nodes }: Look, metric: string): number {
  return nodes.reduce((sum, { scrape }) => sum + (scrape.get(metric) ?? 0), 0);
}
