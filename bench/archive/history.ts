/** What a long history costs: replacing a node, memory, and reading the archive. */
import { setTimeout as delay } from 'node:timers/promises';
import { type Figure, figureOf } from '../result.ts';
import { median } from '../statistics.ts';
import { RECORDS_PER_MB, type Site } from './site.ts';

const HISTORY = 'history';
/** Appended after each history, so that both histories have the same local segment. */
const LOCAL_MB = 60;
const SEQUENTIAL_MB = 130;
/** The shorter history has a sequential read, and the segments that follow it. */
const HISTORY_MB = SEQUENTIAL_MB + 2 * LOCAL_MB;
/** Requests ahead of an earlier reader end within this time, and are not counted. */
const SETTLE_MS = 1_000;

interface Costs {
  readonly replaceSeconds: readonly number[];
  readonly peakMiB: number;
}

export async function measureHistory(site: Site, repeats: number): Promise<Figure[]> {
  await site.client.admin.createTopic({ name: HISTORY, archive: { localBytes: LOCAL_MB * 1e6 } });
  const short = await costsAfter(site, HISTORY_MB, repeats);
  const long = await costsAfter(site, 9 * HISTORY_MB, repeats);
  const lower = (name: string, unit: string, samples: readonly number[], target?: number): Figure =>
    figureOf({ name, unit, better: 'lower', ...(target && { target }) }, samples);
  const slower = median(long.replaceSeconds) / median(short.replaceSeconds);
  return [
    lower('replacing a node', 's', short.replaceSeconds),
    lower('replacing a node, ten times the history', 's', long.replaceSeconds),
    lower('ratio of these times', 'times', [slower], 1.5),
    lower('peak memory of a node', 'MiB', [short.peakMiB]),
    lower('peak memory of a node, ten times the history', 'MiB', [long.peakMiB]),
    lower('ratio of these peaks', 'times', [long.peakMiB / short.peakMiB], 1.2),
    ...(await measureReads(site, 10 * HISTORY_MB * RECORDS_PER_MB)),
  ];
}

/**
 * Appends more history and restarts the nodes. They then do the same work for both histories, since a longer run alone
 * would grow their heaps: they archive a segment, replace a node several times, and serve the oldest records.
 */
async function costsAfter(site: Site, megabytes: number, repeats: number): Promise<Costs> {
  await site.fill(HISTORY, megabytes - 2 * LOCAL_MB);
  await site.archived(HISTORY);
  const measured = ['n1', 'n2'].map((id) => site.cluster.node(id));
  for (const node of measured) {
    await node.kill();
    node.start();
    await node.ready();
  }
  await site.client.admin.transferLeader(HISTORY, 0, 'n1');
  for (let segment = 0; segment < 2; segment++) await site.fill(HISTORY, LOCAL_MB);
  const local = (await site.client.topic(HISTORY).tail()).offset - LOCAL_MB * RECORDS_PER_MB;
  await site.evicted(HISTORY, local);
  const replaceSeconds: number[] = [];
  for (let repeat = 0; repeat < repeats; repeat++) replaceSeconds.push(await site.replaceThird(HISTORY));
  await readBetween(site, 0, SEQUENTIAL_MB * RECORDS_PER_MB);
  const samples = await Promise.all(measured.map((node) => node.sample()));
  const peakMiB = Math.max(...samples.map(({ rssBytesPeak }) => rssBytesPeak)) / 2 ** 20;
  site.context.log(`replacing took ${replaceSeconds.map((one) => one.toFixed(1))} s; peak ${peakMiB.toFixed(0)} MiB`);
  return { replaceSeconds, peakMiB };
}

/** Each read meets objects that are not cached. Reading the first part of the history again displaces the others. */
async function measureReads(site: Site, records: number): Promise<Figure[]> {
  const { bucket, client } = site;
  const topic = client.topic(HISTORY);
  const sequential = SEQUENTIAL_MB * RECORDS_PER_MB;
  const offsetAt = (share: number): { offset: number } => ({ offset: Math.floor(share * records) });
  const { timestamp } = (await topic.read({ from: offsetAt(0.8), maxBytes: 1 })).records[0]!;
  await readBetween(site, 0, sequential);
  await delay(SETTLE_MS);
  const byOffset = await bucket.readsDuring(() => topic.read({ from: offsetAt(0.6), maxBytes: 1 }));
  const byTime = await bucket.readsDuring(() => topic.read({ from: { timestamp }, maxBytes: 1 }));
  const { offset } = offsetAt(0.3);
  const begunMs = performance.now();
  const inOrder = await bucket.readsDuring(() => readBetween(site, offset, offset + sequential));
  const rate = SEQUENTIAL_MB / ((performance.now() - begunMs) / 1_000);
  const requests = (name: string, count: number, target: number): Figure =>
    figureOf({ name, unit: 'GETs', better: 'lower', target }, [count]);
  return [
    requests('cold seek by offset', byOffset, 2),
    requests('cold seek by time', byTime, 3),
    requests(`sequential read of ${SEQUENTIAL_MB} MB`, inOrder, 70),
    figureOf({ name: 'rate of that read', unit: 'MB/s', better: 'higher', target: 60 }, [rate]),
  ];
}

async function readBetween({ client }: Site, from: number, to: number): Promise<void> {
  let next = from;
  for await (const { offset } of client.topic(HISTORY).subscribe({ from: { offset: from } })) {
    if (offset !== next) throw new Error(`offset ${offset} was read in place of ${next}`);
    if (++next === to) break;
  }
}
