/** Small appends beside the archive's work, and beside the same load on a local topic. */
import { setTimeout as delay } from 'node:timers/promises';
import { cpuPerOperation } from '../bench-cluster.ts';
import { type Figure, figureOf } from '../result.ts';
import { Schedule } from '../schedule.ts';
import { distributionOf } from '../statistics.ts';
import type { Site } from './site.ts';

const SMALL_PER_SECOND = 200;
const BULK = { batchesPerSecond: 80, records: 100 } as const;
const READERS = { count: 20, pagesPerSecond: 2, maxBytes: 250_000 } as const;
const UPLOADS = { partitions: 4, megabytes: 240 } as const;
/** Lets the work of one turn end before the next. */
const REST_MS = 2_000;

export interface Turns {
  readonly seconds: number;
  readonly repeats: number;
}

type Load = (topic: string, repeat: number) => Promise<unknown>;

/** The processor time of all nodes while they upload and verify a backlog. */
export async function measureUploads(site: Site): Promise<Figure[]> {
  const { admin } = site.client;
  await admin.createTopic({ name: 'backlog', partitions: UPLOADS.partitions });
  await site.fill('backlog', UPLOADS.megabytes);
  const before = await site.cluster.look();
  await admin.setArchive('backlog', {});
  await site.archived('backlog');
  const nodes = site.cluster.useBetween(before, await site.cluster.look()).filter(({ name }) => name !== 'client');
  await admin.deleteTopic('backlog');
  const msPerMb = cpuPerOperation(nodes, UPLOADS.megabytes) / 1_000;
  return [figureOf({ name: 'CPU time to upload and verify', unit: 'ms/MB', better: 'lower', target: 20 }, [msPerMb])];
}

/** A producer appends 8 MB/s to a topic that is archived and evicted at once, or to a local topic. */
export async function besideUploads(site: Site, turns: Turns): Promise<Figure[]> {
  const { loader: client } = site;
  await client.admin.createTopic({ name: 'cold', archive: { localMs: 1 } });
  await client.admin.createTopic({ name: 'local' });
  const batch = (n: number): { value: Uint8Array }[] =>
    Array.from({ length: BULK.records }, (_, at) => ({
      value: site.values[(n * BULK.records + at) % site.values.length]!,
    }));
  const count = Math.ceil(BULK.batchesPerSecond * turns.seconds);
  const load: Load = (topic) =>
    new Schedule(BULK.batchesPerSecond).run(count, (n) => client.topic(topic).appendBatch(batch(n)));
  return await compare(site, 'uploads', load, turns);
}

/** Each reader takes 0.5 MB/s from a place of its own in the topics that besideUploads() has written. */
export async function besideReaders(site: Site, turns: Turns): Promise<Figure[]> {
  const { loader: client } = site;
  const { offset: tail } = await client.topic('cold').tail();
  await client.admin.snapshot('cold', 0);
  await site.evicted('cold', tail);
  const spacing = Math.floor(tail / READERS.count);
  const read = async (topic: string, from: number): Promise<void> => {
    const { pagesPerSecond, maxBytes } = READERS;
    const begunMs = performance.now() + (Math.random() * 1_000) / pagesPerSecond;
    for (let [page, offset] = [0, from]; page < pagesPerSecond * turns.seconds; page++) {
      await delay(Math.max(0, begunMs + (page * 1_000) / pagesPerSecond - performance.now()));
      offset = (await client.topic(topic).read({ from: { offset }, maxBytes })).nextOffset;
    }
  };
  // Each repeat continues where the previous one has ended, so the cache has nothing for it.
  const startOf = (reader: number, repeat: number): number =>
    reader * spacing + Math.floor((repeat * spacing) / turns.repeats);
  const load: Load = (topic, repeat) =>
    Promise.all(Array.from({ length: READERS.count }, (_, reader) => read(topic, startOf(reader, repeat))));
  return await compare(site, `${READERS.count} readers`, load, turns);
}

async function compare(site: Site, what: string, load: Load, { seconds, repeats }: Turns): Promise<Figure[]> {
  const { client, context, values } = site;
  await client.admin.ensureTopic({ name: 'small' });
  const append = (): Promise<unknown> => client.topic('small').append({ value: values[0]!.subarray(0, 100) });
  const p99Beside = async (topic: string, repeat: number): Promise<number> => {
    await delay(REST_MS);
    const appends = new Schedule(SMALL_PER_SECOND).run(Math.ceil(SMALL_PER_SECOND * seconds), append);
    const [tookMs] = await Promise.all([appends, load(topic, repeat)]);
    return distributionOf(tookMs).p99;
  };
  await new Schedule(1_000).run(2_000, append);
  const [local, cold]: [number[], number[]] = [[], []];
  for (let repeat = 0; repeat < repeats; repeat++) {
    local.push(await p99Beside('local', repeat));
    cold.push(await p99Beside('cold', repeat));
    context.log(`p99 beside ${what}: ${cold.at(-1)!.toFixed(1)} ms, local ${local.at(-1)!.toFixed(1)} ms`);
  }
  const ratios = cold.map((one, at) => one / local[at]!);
  return [
    figureOf({ name: `${what}: append p99`, unit: 'ms', better: 'lower' }, cold),
    figureOf({ name: `${what}: append p99, local topic`, unit: 'ms', better: 'lower' }, local),
    figureOf({ name: `${what}: ratio of these`, unit: 'times', better: 'lower', target: 1.5 }, ratios),
  ];
}
