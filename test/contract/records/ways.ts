/** The third axis of the table: where a stored record goes. */
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished } from 'vitest';
import { bytes, type Job } from '../../../src/client/index.ts';
import { ndjsonOf } from '../../../src/console/record-text.ts';
import { QUEUE_LIMITS } from '../../../src/features/queues/leader/limits.ts';
import type { BrokerConfig } from '../../../src/index.ts';
import { BATCH_BYTES_MAX, type JobRecord, RECORD_BYTES_MAX, splitBatches } from '../../../src/protocol/index.ts';
import { fetchRequest } from '../../server/kafka/support/requests.ts';
import { Command, logdriveOk } from '../../support/command.ts';
import { listOf } from '../../support/copies.ts';
import { eventually } from '../../support/eventually.ts';
import type { MemoryObjects } from '../../support/memory-store.ts';
import { block } from '../../support/virtual/block.ts';
import { batchOf, fromBatch, fromClient, fromJson, type Json } from './forms.ts';
import { GAPS, type Gap } from './gaps.ts';
import type { Content, TopicKind } from './records.ts';
import { type KafkaPort, Site } from './site.ts';

/** A topic whose records take a way. */
export interface Source {
  readonly site: Site;
  readonly topic: string;
  readonly kind: TopicKind;
  readonly records: readonly Content[];
  /** The archive of the node, if the way has one. */
  readonly store?: MemoryObjects | undefined;
}

export interface Way {
  /** The routes, operations, messages, Kafka APIs, commands and client methods that it stands for. */
  readonly covers: readonly string[];
  readonly gaps: readonly Gap[];
  /** Default: all kinds. */
  readonly topics?: readonly TopicKind[];
  readonly config?: BrokerConfig;
  /** The node needs a store for its archive. */
  readonly hasStore?: true;
  /** The time limit of follow(), if a minute is too short. */
  readonly takesMs?: number;
  /** Only the last record of each key arrives. */
  readonly compacts?: true;
  /** @returns the records as they arrive, in any order. */
  follow(source: Source): Promise<readonly Content[]>;
}

const DECODED = { gaps: [GAPS.headerNames] };
const APPENDED_AGAIN = { gaps: [GAPS.headerNames, GAPS.recordLimit] };
const OF_STREAMS = { ...DECODED, topics: ['streams'] } as const;
/** A compacted topic cannot have a queue. */
const OF_JOBS = { ...DECODED, topics: ['plain', 'streams'] } as const;
const CARRIED = { ...OF_JOBS, takesMs: QUEUE_LIMITS.carryAfterMs + 60_000 };
const READ_ROUTE = 'GET /v1/topics/:topic/records';
const NDJSON = 'application/x-ndjson';
const QUEUE = 'work';
/** Stands for a missing key in a compacted topic. */
const NO_KEY = Buffer.from('-');
const DAY_MS = 86_400_000;

const linesIn = (text: string | Buffer): string[] => `${text}`.split('\n').filter((line) => line !== '');
const fromLine = (line: string): Content => fromJson(JSON.parse(line));
const subscribed = ({ site, topic }: Source) => listOf(site.client.topic(topic).subscribe({ to: 'tail' }));

/** Reads pages until they have all records. Offsets are consecutive, so the count so far is the next offset. */
async function paged<T>({ records }: Source, page: (offset: number) => Promise<readonly T[]>): Promise<T[]> {
  const found: T[] = [];
  while (found.length < records.length) {
    const more = await page(found.length);
    if (more.length === 0) throw new Error(`nothing arrives after ${found.length} records`);
    found.push(...more);
  }
  return found;
}

async function eachStream({ records }: Source, read: (name: string) => Promise<Content[]>): Promise<Content[]> {
  const found: Content[] = [];
  for (const { key } of records) found.push(...(await read(`${key}`)));
  return found;
}

const jsonPages = (source: Source): Promise<Json[]> =>
  paged(source, async (offset) => {
    return (await source.site.json(`GET /v1/topics/${source.topic}/records?nulls=true&offset=${offset}`)).records;
  });

async function events(site: Site, path: string, count: number): Promise<Content[]> {
  const { body } = await site.http(`GET ${path}`, { headers: { accept: 'text/event-stream' } });
  const chunks: Uint8Array[] = [];
  for await (const chunk of body as unknown as AsyncIterable<Uint8Array>) {
    chunks.push(chunk);
    if (chunk.at(-1) !== 0x0a) continue;
    const data = linesIn(Buffer.concat(chunks)).filter((line) => line.startsWith('data: '));
    if (data.length >= count) return data.map((line) => fromLine(line.slice('data: '.length)));
  }
  throw new Error('the events have ended early');
}

function kafka(port: KafkaPort): Way {
  return {
    covers: ['Fetch'],
    gaps: [],
    follow: (source) =>
      paged(source, async (offset) => {
        const { responses } = await (await source.site.kafka(port)).ask('Fetch', fetchRequest(source.topic, offset));
        return splitBatches(responses[0].partitions[0].records).flatMap(fromBatch);
      }),
  };
}

/** The test finds the refused record missing, unless the gap `recordLimit` applies to that record. */
function ignoreTooLarge(error: unknown): void {
  if (!`${error}`.includes(`${RECORD_BYTES_MAX}`)) throw error;
}

/** Loads exported records into a new topic of the same kind. */
async function loaded<T>(
  { site, kind }: Source,
  exported: readonly T[],
  load: (target: string, one: T) => Promise<unknown>,
): Promise<Content[]> {
  const target = await site.newTopic(kind);
  for (const one of exported) await load(target, one).catch(ignoreTooLarge);
  return await site.stored(target);
}

const posted = (source: Source, lines: readonly string[]): Promise<Content[]> =>
  loaded(source, lines, (target, line) => source.site.send(`POST /v1/topics/${target}/records`, NDJSON, line));

/** Copies an uncompacted topic whose empty values have no mark, as those of Kafka's clients. */
function intoCompacted(): Way {
  const withKey = (record: Content): Content => ({ ...record, key: record.key ?? NO_KEY });
  // The added key counts toward the limit.
  const leaves: Gap['leaves'] = (record, topic) => GAPS.recordLimit.leaves(withKey(record), topic) && record;
  return {
    gaps: [GAPS.headerNames, { ...GAPS.recordLimit, leaves }],
    covers: [],
    topics: ['plain'],
    async follow(source) {
      const { site, records } = source;
      const [topic, target] = [await site.newTopic('plain'), await site.newTopic('compacted')];
      const appender = await site.client.topic(topic).batchAppender(0);
      for (const record of records) await appender.append(batchOf(withKey(record)), 1);
      appender.close();
      for (const read of await subscribed({ ...source, topic })) {
        const copy = { ...read, isNull: read.isNull ?? false };
        await site.client.topic(target).append(copy).catch(ignoreTooLarge);
      }
      return (await site.stored(target)).map((one) => (one.key?.equals(NO_KEY) ? { ...one, key: null } : one));
    },
  };
}

async function createQueue({ site, topic }: Source): Promise<void> {
  await site.client.admin.ensureQueue({ topic, name: QUEUE, from: 'earliest' });
}

/** Gives a worker one job for each record. @returns the jobs. */
async function work(source: Source, settle: (job: Job<Uint8Array>) => Promise<void>): Promise<Job<Uint8Array>[]> {
  const jobs: Job<Uint8Array>[] = [];
  const queue = source.site.client.topic(source.topic).queue(QUEUE);
  const worker = queue.work((job) => settle(job).then(() => void jobs.push(job)), { concurrency: 100 });
  await eventually(() => jobs.length === source.records.length, { what: 'all jobs' });
  await worker.drain();
  return jobs;
}

const acknowledged = async (source: Source): Promise<Content[]> =>
  (await work(source, (job) => job.ack())).map(fromClient);

async function deadLetters(source: Source): Promise<string> {
  await createQueue(source);
  await work(source, (job) => job.reject('no'));
  await source.site.filled(`${source.topic}.dead`, source.records.length);
  return `${source.topic}.dead`;
}

/** Postpones all jobs, and lets retention pass them. @returns their ids. */
async function carried(source: Source): Promise<string[]> {
  const { site, topic, records } = source;
  await createQueue(source);
  const jobs = await work(source, (job) => job.postpone({ afterMs: DAY_MS }));
  await site.client.admin.snapshot(topic, 0);
  await site.client.admin.setRetention(topic, { maxAgeMs: 60_000 });
  // Only jobs that have waited for an hour are carried.
  block(QUEUE_LIMITS.carryAfterMs);
  const isPassed = async () => (await site.client.topic(topic).tail()).earliest === records.length;
  await eventually(isPassed, { what: 'retention to pass the jobs', pollMs: 500 });
  return jobs.map(({ id }) => id);
}

async function woken(source: Source, ids: readonly string[]): Promise<Content[]> {
  for (const id of ids) await source.site.client.admin.runJob(source.topic, QUEUE, id);
  return await acknowledged(source);
}

function fromJobRecord(record: JobRecord): Content {
  const { encoding, key, timestampMs: timestamp } = record;
  const decoded = <T extends { value: string }>(part: T) => ({ ...part, value: Buffer.from(part.value, encoding) });
  const headers = record.headers.map(decoded);
  return fromClient({
    ...decoded(record),
    key: key === undefined ? key : Buffer.from(key, encoding),
    headers,
    timestamp,
  });
}

/** Waits until a counter of the node has grown. */
async function counted({ site }: Source, name: string, cause: () => Promise<unknown>): Promise<void> {
  const count = async () => Number(new RegExp(`^${name} (\\d+)`, 'm').exec(await site.broker.metrics())?.[1] ?? 0);
  const before = await count();
  await cause();
  await eventually(async () => (await count()) > before, { what: name, timeoutMs: 30_000, pollMs: 1_000 });
}

async function evicted({ site, topic, records }: Source): Promise<void> {
  const { admin } = site.client;
  await admin.setArchive(topic, { localMs: 1 });
  const hasLeftDisk = async (): Promise<boolean> => {
    // The first snapshot seals the records, and a later one lists their object.
    await admin.snapshot(topic, 0);
    await sleep(2_000);
    return (await admin.describeTopic(topic)).partitions[0]!.archived?.firstLocalOffset === records.length;
  };
  await eventually(hasLeftDisk, { what: 'the eviction', timeoutMs: 30_000 });
}

async function newDirectory(): Promise<string> {
  const directory = await mkdtemp(join(tmpdir(), 'logdrive-records-'));
  onTestFinished(() => rm(directory, { recursive: true }));
  return directory;
}

async function restored(source: Source, as?: string): Promise<Source> {
  const file = join(await newDirectory(), 'backup.logdrive');
  const site = await Site.start();
  const topics = as === undefined ? [source.topic] : [source.topic, `${source.topic}.dead`];
  await source.site.command(['snapshot', 'save', file, ...topics.flatMap((topic) => ['-t', topic])]);
  await site.command(['snapshot', 'restore', file, ...(as === undefined ? [] : ['-t', source.topic, '--as', as])]);
  return { ...source, site };
}

async function promoted(source: Source): Promise<Source> {
  const [site, { topic }] = [await Site.start(), source];
  const [from, to] = [source.site.broker.url!, site.broker.url!];
  const mirror = new Command(['mirror', '--from', from, '--to', to, '-t', topic]);
  await site.filled(topic, source.records.length);
  await logdriveOk(['mirror', 'switch', '--from', from, '--to', to, '-t', topic]).finally(() => {
    mirror.process.kill('SIGTERM');
    return mirror.finished();
  });
  return { ...source, site };
}

export const WAYS: Readonly<Record<string, Way>> = {
  'read()': {
    ...DECODED,
    covers: ['message request', 'message response', 'topic.read()', 'topic.readBatches()'],
    follow: (source) =>
      paged(source, async (offset) => {
        return (await source.site.client.topic(source.topic).read({ from: { offset } })).records.map(fromClient);
      }),
  },
  'a subscription': {
    ...DECODED,
    covers: ['message data', 'message part', 'topic.subscribe()', 'subscription.batches()'],
    follow: async (source) => (await subscribed(source)).map(fromClient),
  },
  'a page over HTTP': {
    ...DECODED,
    covers: [READ_ROUTE],
    follow: async (source) => (await jsonPages(source)).map(fromJson),
  },
  'server-sent events': {
    ...DECODED,
    covers: [READ_ROUTE],
    follow: ({ site, topic, records }) =>
      events(site, `/v1/topics/${topic}/records?from=earliest&nulls=true`, records.length),
  },
  'the Kafka port': kafka('kafkaAddress'),
  'the shared Kafka port': kafka('kafkaSharedAddress'),
  'stream.read()': {
    ...OF_STREAMS,
    covers: ['stream.read()'],
    follow: (source) =>
      eachStream(source, async (name) => {
        return (await listOf(source.site.client.topic(source.topic).stream(name).read({ follow: false }))).map(
          fromClient,
        );
      }),
  },
  'a stream over HTTP': {
    ...OF_STREAMS,
    covers: ['GET /v1/topics/:topic/streams/:stream'],
    follow: (source) =>
      eachStream(source, async (name) => {
        const path = `/v1/topics/${source.topic}/streams/${name}?nulls=true`;
        return (await source.site.json(`GET ${path}`)).records.map(fromJson);
      }),
  },
  'a fold over HTTP': {
    ...OF_STREAMS,
    covers: ['GET /v1/topics/:topic/streams/:stream/fold'],
    follow: (source) =>
      eachStream(source, async (name) => {
        return (await source.site.json(`GET /v1/topics/${source.topic}/streams/${name}/fold`)).records.map(fromJson);
      }),
  },
  'the events of a stream': {
    ...OF_STREAMS,
    covers: ['GET /v1/topics/:topic/streams/:stream'],
    follow: (source) =>
      eachStream(source, (name) => events(source.site, `/v1/topics/${source.topic}/streams/${name}?nulls=true`, 1)),
  },
  'stream read --json': {
    ...OF_STREAMS,
    covers: ['logdrive stream read'],
    follow: (source) =>
      eachStream(source, async (name) => {
        return linesIn(await source.site.command(['stream', 'read', source.topic, name, '--json', '--nulls'])).map(
          fromLine,
        );
      }),
  },
  'a worker': {
    ...OF_JOBS,
    covers: ['workQueue.work()', 'workQueue.jobs()', 'client.work()', 'jobLeases.take()'],
    follow: (source) => createQueue(source).then(() => acknowledged(source)),
  },
  'a worker over HTTP': {
    ...OF_JOBS,
    covers: ['POST /v1/topics/:topic/queues/:queue/take'],
    async follow(source) {
      await createQueue(source);
      const take = `POST /v1/topics/${source.topic}/queues/${QUEUE}/take?nulls=true`;
      return await paged(source, async (worker) => {
        return (await source.site.json(take, { worker: `w${worker}`, max: 100, waitMs: 5_000 })).jobs.map(fromJson);
      });
    },
  },
  'a list of jobs': {
    ...OF_JOBS,
    gaps: [GAPS.headerNames, GAPS.noNull, GAPS.listLimit],
    covers: ['listJobs', 'admin.listJobs()', 'workQueue.listJobs()', 'logdrive queue jobs'],
    async follow(source) {
      await createQueue(source);
      const jobs = await listOf(source.site.client.admin.listJobs(source.topic, QUEUE, { values: true }));
      return jobs.flatMap(({ record }) => (record === undefined ? [] : fromJobRecord(record)));
    },
  },
  'a record that was read, appended again': {
    ...APPENDED_AGAIN,
    covers: [],
    follow: async (source) =>
      loaded(source, await subscribed(source), (target, record) =>
        source.site.client.topic(target).append({ ...record, partition: undefined }),
      ),
  },
  'a copy into a compacted topic': intoCompacted(),
  'consume --json, loaded by produce': {
    ...APPENDED_AGAIN,
    covers: ['logdrive consume'],
    async follow(source) {
      const { site, topic } = source;
      const lines = await site.command(['consume', topic, '-e', '--json', '--nulls']);
      return await loaded(source, [lines], (target) => site.command(['produce', target, '--json'], lines));
    },
  },
  'NDJSON, posted again': {
    ...APPENDED_AGAIN,
    covers: [READ_ROUTE],
    async follow(source) {
      const lines = await paged(source, async (offset) => {
        const request = `GET /v1/topics/${source.topic}/records?nulls=true&offset=${offset}`;
        return linesIn(await (await source.site.http(request, { headers: { accept: NDJSON } })).text());
      });
      return await posted(source, lines);
    },
  },
  'a page of JSON, posted again': {
    ...APPENDED_AGAIN,
    covers: [READ_ROUTE],
    follow: async (source) =>
      loaded(source, await jsonPages(source), (target, record) =>
        source.site.json(`POST /v1/topics/${target}/records`, { records: [record] }),
      ),
  },
  "the console's export, posted again": {
    ...APPENDED_AGAIN,
    covers: [],
    follow: async (source) =>
      posted(
        source,
        (await subscribed(source)).map((record) => ndjsonOf(record)),
      ),
  },
  'a commit that copies it': {
    ...APPENDED_AGAIN,
    covers: [],
    topics: ['plain', 'compacted'],
    async follow({ site, topic, kind }) {
      const target = await site.newTopic(kind);
      await site.commit(topic, ({ records, append }) => {
        for (const record of records) {
          try {
            append({ ...record, topic: target });
          } catch (error) {
            ignoreTooLarge(error);
          }
        }
      });
      return await site.stored(target);
    },
  },
  parking: {
    ...APPENDED_AGAIN,
    covers: [],
    async follow({ site, topic, kind }) {
      const parkIn = await site.newTopic(kind);
      const decodeValue = (): never => {
        throw new Error('undecodable');
      };
      const unreadable = site.client.topic(topic, { ...bytes, decodeValue });
      // Without a listener, the client would log each record.
      void listOf(site.client.events());
      await listOf(unreadable.subscribe({ to: 'tail', onUndecodable: { parkIn } }));
      // A record that does not fit leaves a reference.
      const isReference = ({ headers }: Content) => headers.some(({ value }) => value?.includes('"missing":'));
      return (await site.stored(parkIn)).filter((record) => !isReference(record));
    },
  },
  compaction: {
    covers: [],
    gaps: [],
    topics: ['plain', 'compacted'],
    config: { compaction: { lagMsMax: 5_000 } },
    compacts: true,
    async follow(source) {
      const { client } = source.site;
      // The pass rewrites a segment only if it has a superseded record.
      const twice = [1, 2].map(() => ({ key: Buffer.from('twice'), value: Buffer.of(1) }));
      await counted(source, 'logdrive_compaction_reclaimed_bytes_total', async () => {
        await client.topic(source.topic).appendBatch(twice);
        await client.admin.setCompaction(source.topic, {});
      });
      return (await source.site.stored(source.topic)).slice(0, -1);
    },
  },
  packing: {
    covers: [],
    gaps: [],
    config: { wal: { packAfterMs: 0 }, limits: { cacheBytesMax: BATCH_BYTES_MAX / 4 } },
    async follow(source) {
      const { site, topic } = source;
      await counted(source, 'logdrive_wal_packed_segments_total', () => site.client.admin.snapshot(topic, 0));
      // The node's cache must not answer the read.
      await site.client.topic(await site.newTopic('plain')).append({ value: Buffer.alloc(BATCH_BYTES_MAX / 4) });
      return await site.stored(topic);
    },
  },
  'a dead letter': {
    ...OF_JOBS,
    covers: [],
    follow: async (source) => source.site.stored(await deadLetters(source)),
  },
  'a redrive from the dead letter': {
    ...OF_JOBS,
    covers: ['logdrive queue redrive'],
    async follow(source) {
      const { site, topic, records } = source;
      await deadLetters(source);
      await site.client.admin.trim(topic, records.length);
      await site.command(['queue', 'redrive', topic, QUEUE]);
      return await acknowledged(source);
    },
  },
  carrying: {
    ...CARRIED,
    covers: [],
    follow: async (source) => woken(source, await carried(source)),
  },
  'a backup of carried jobs': {
    ...CARRIED,
    covers: ['exportParcels', 'importParcel'],
    async follow(source) {
      const ids = await carried(source);
      return await woken(await restored(source), ids);
    },
  },
  'a backup of a delayed copy': {
    ...APPENDED_AGAIN,
    covers: ['listLater', 'importLater'],
    async follow(source) {
      const { client } = source.site;
      const [topic, at] = [await source.site.newTopic(source.kind), Date.now() + 10_000];
      let count = 0;
      for (const record of await subscribed(source)) {
        await client
          .topic(topic)
          .appendLater({ ...record, partition: undefined }, { at })
          .then(() => count++, ignoreTooLarge);
      }
      const { site } = await restored({ ...source, topic });
      expect(await site.tail(topic)).toBe(0);
      await sleep(at - Date.now());
      await site.filled(topic, count);
      return await site.stored(topic);
    },
  },
  'a restore of dead letters under another name': {
    ...OF_JOBS,
    covers: [],
    async follow(source) {
      await deadLetters(source);
      return await (await restored(source, 'copy')).site.stored('copy.dead');
    },
  },
  'the archive': {
    covers: [],
    gaps: [],
    topics: ['plain'],
    hasStore: true,
    follow: (source) => evicted(source).then(() => source.site.stored(source.topic)),
  },
  'a restore from the archive': {
    covers: ['logdrive archive restore'],
    gaps: [],
    topics: ['plain'],
    hasStore: true,
    async follow(source) {
      await evicted(source);
      const folder = join(await newDirectory(), (await source.site.client.admin.cluster()).clusterId!);
      await mkdir(folder);
      for (const [name, bytes] of source.store!.objects) await writeFile(join(folder, name), bytes);
      const site = await Site.start();
      await site.command(['archive', 'restore', folder, source.topic]);
      return await site.stored(source.topic);
    },
  },
  'backup and restore': {
    covers: ['logdrive snapshot save', 'logdrive snapshot restore'],
    gaps: [],
    follow: async (source) => (await restored(source)).site.stored(source.topic),
  },
  'mirror and promotion': {
    covers: ['logdrive mirror', 'logdrive mirror promote', 'logdrive mirror switch'],
    gaps: [],
    follow: async (source) => (await promoted(source)).site.stored(source.topic),
  },
};
