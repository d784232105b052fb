/** Measures packing on the lines of a file: sizes, processor time, reads, and the latency of appends beside it. */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import type { Client } from '../../src/client/index.ts';
import { BenchCluster, durabilityOf } from '../bench-cluster.ts';
import { connectTo } from '../load.ts';
import { type PackedLog, packLog } from '../pack/files.ts';
import { type Figure, figureOf } from '../result.ts';
import { type BenchContext, defineScenario, type Scenario } from '../scenario.ts';
import { distributionOf } from '../statistics.ts';
import { oneAfterTheOther } from './latency.ts';

const MB = 1_000_000;
const BATCH_RECORDS = 100;
/** Single appends take runs of this many lines from all over the file. */
const RUN_LINES = 500;
/**
 * This volume is enough for the code to be optimized. The file is repeated; its copies are too far apart to help the
 * codec.
 */
const BATCHES_BYTES = 20 * MB;
const PACKED_WITHIN_MS = 30_000;
const SEGMENT_BYTES = 8 * 1024 * 1024;
/** Plain bytes that a node packs per second at the default rate, which counts the read and the read-back. */
const PACKED_BYTES_PER_SECOND = 2.1 * MB;

export const pack: Scenario = defineScenario({
  name: 'pack',
  description: 'Packed segments: sizes, processor time, reads, and appends beside packing.',
  options: {
    singles: { default: 8_000, least: RUN_LINES, description: 'lines that are appended alone' },
    seconds: { default: 2, least: 0.1, description: 'seconds of appends, without and beside packing' },
    nodes: { default: 3, least: 1, description: 'nodes of the cluster for these appends' },
    repeats: { default: 3, least: 0, description: 'repeats of these appends; 0 skips them' },
  },
  texts: { file: { default: '', description: 'a file with one record per line; without it, generated events' } },
  async run(context, { singles, seconds, nodes, repeats }, { file }) {
    const text = file ? await readFile(file, 'utf8') : generatedEvents();
    const lines = text.split(/\r?\n/).flatMap((line) => (line === '' ? [] : [Buffer.from(line)]));
    if (lines.length === 0) throw new Error(`${file} has no lines`);
    const figures = await measureFiles(context, lines, singles);
    for (const { name, median, unit } of figures) context.log(`${name}: ${median.toFixed(2)} ${unit}`);
    if (repeats > 0) figures.push(...(await measureAppends(context, lines, { seconds, nodes, repeats })));
    const bytes = lines.reduce((sum, { length }) => sum + length, 0);
    return {
      durability: durabilityOf(nodes, context.machine.fileSystem),
      figures,
      notes: [
        `The data is ${file || 'generated'}: ${lines.length} lines of ${Math.round(bytes / lines.length)} bytes on average.`,
        'Times per MB are processor time per plain MB. Reads are those of the storage layer, from the page cache.',
      ],
    };
  },
});

async function measureFiles(context: BenchContext, lines: readonly Uint8Array[], singles: number): Promise<Figure[]> {
  const cluster = await BenchCluster.start(context, { nodes: 1, name: 'files' });
  const client = await connectTo(context, cluster);
  for (const topic of ['batches', 'alone']) await cluster.createTopic(topic);
  await appendBatches(client, 'batches', lines, BATCHES_BYTES);
  const everyRun = Math.ceil(lines.length / singles);
  const alone = client.topic('alone');
  for (const value of lines.filter((_, at) => Math.floor(at / RUN_LINES) % everyRun === 0))
    await alone.append({ value });
  // A snapshot seals the active segment.
  for (const topic of ['batches', 'alone']) await client.admin.snapshot(topic, 0);
  await client.close();
  await cluster.nodes[0]!.end();
  const dataDir = join(context.dir, 'files', 'n1');
  return [
    ...figuresOf(`${BATCH_RECORDS} a batch`, await packLog(dataDir, 1)),
    ...figuresOf('alone', await packLog(dataDir, 2)),
  ];
}

function figuresOf(shape: string, { factor, packMsPerMb, plain, packed }: PackedLog): Figure[] {
  const time = (name: string, unit: string, value: number): Figure =>
    figureOf({ name: `${shape}: ${name}`, unit, better: 'lower' }, [value]);
  return [
    figureOf({ name: `${shape}: smaller by`, unit: 'times', better: 'higher' }, [factor]),
    time('packing', 'ms/MB', packMsPerMb),
    time('reading in order, plain', 'ms/MB', plain.inOrderMsPerMb),
    time('reading in order, packed', 'ms/MB', packed.inOrderMsPerMb),
    time('one old record, plain', 'ms', plain.oneRecordMs),
    time('one old record, packed', 'ms', packed.oneRecordMs),
  ];
}

/** Alternates between single appends to idle nodes, and the same while every node packs a backlog. */
async function measureAppends(
  context: BenchContext,
  lines: readonly Uint8Array[],
  { seconds, nodes, repeats }: Readonly<Record<'seconds' | 'nodes' | 'repeats', number>>,
): Promise<Figure[]> {
  const flags = ['--wal-pack-after-ms', '0', '--wal-segment-bytes', String(SEGMENT_BYTES)];
  const cluster = await BenchCluster.start(context, { nodes, name: 'appends', flags });
  const client = await connectTo(context, cluster);
  await cluster.createTopic('appends');
  const topic = client.topic('appends');
  const p99 = async (): Promise<number> =>
    distributionOf(await oneAfterTheOther((n) => topic.append({ value: lines[n % lines.length]! }), seconds)).p99;
  const packedSegments = async (): Promise<number> =>
    (await cluster.nodes[0]!.scrape()).get('logdrive_wal_packed_segments_total') ?? 0;
  const [without, beside]: [number[], number[]] = [[], []];
  await p99();
  for (let repeat = 1; repeat <= repeats; repeat++) {
    without.push(await p99());
    const before = await packedSegments();
    await cluster.createTopic('backlog');
    await appendBatches(client, 'backlog', lines, 3 * SEGMENT_BYTES + seconds * PACKED_BYTES_PER_SECOND);
    for (const untilMs = performance.now() + PACKED_WITHIN_MS; (await packedSegments()) === before; await delay(20)) {
      if (performance.now() > untilMs) throw new Error('the node packed no segment');
    }
    beside.push(await p99());
    // This ends the packing of the rest.
    await client.admin.deleteTopic('backlog');
    await delay(500);
    context.log(
      `repeat ${repeat}: p99 ${without.at(-1)!.toFixed(2)} ms, beside packing ${beside.at(-1)!.toFixed(2)} ms`,
    );
  }
  const ratios = beside.map((one, at) => one / without[at]!);
  return [
    figureOf({ name: 'append p99', unit: 'ms', better: 'lower' }, without),
    figureOf({ name: 'append p99 beside packing', unit: 'ms', better: 'lower' }, beside),
    figureOf({ name: 'ratio of these', unit: 'times', better: 'lower', target: 1.2 }, ratios),
  ];
}

/** Appends the lines in batches, again and again until there are `bytes` of them. */
async function appendBatches(client: Client, name: string, lines: readonly Uint8Array[], bytes: number): Promise<void> {
  const topic = client.topic(name);
  for (let [at, left] = [0, bytes]; left > 0; at += BATCH_RECORDS) {
    const values = Array.from({ length: BATCH_RECORDS }, (_, n) => lines[(at + n) % lines.length]!);
    for (const { length } of values) left -= length;
    await topic.appendBatch(values.map((value) => ({ value })));
  }
}

function generatedEvents(): string {
  const event = (n: number): object => {
    const noise = Math.imul(n + 1, 0x9e3779b1) >>> 0;
    const status = ['created', 'paid', 'shipped'][noise % 3];
    return { order: 100_000 + n, customer: noise % 5_000, status, cents: noise % 99_991, trace: noise.toString(16) };
  };
  return Array.from({ length: 50_000 }, (_, n) => JSON.stringify(event(n))).join('\n');
}
