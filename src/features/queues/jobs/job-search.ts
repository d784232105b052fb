/**
 * Finds the jobs with a key, a name or both, on any node. There is no index, so it reads the partitions backward,
 * beginning with the one that the key or else the name hashes to. Its carried jobs follow each partition. The
 * dead-letter topic comes last, for other jobs whose records are trimmed or erased.
 */
import type { ReadResult } from '../../../broker/api.ts';
import { recordsOf } from '../../../broker/reads/stored-records.ts';
import type { CatalogTopic } from '../../../machines/index.ts';
import {
  type DecodedRecord,
  type FieldsOf,
  type FoundJobs,
  type ListedJob,
  LogError,
  NUMBER_MAX,
  partitionOfKey,
  readBatchHeader,
  readDeadLetter,
  routingKeyOf,
} from '../../../protocol/index.ts';
import type { InspectedJob } from '../calls.ts';
import type { QueueContext } from '../context.ts';
import { isLetterOf, recordIn } from '../dead-letters/index.ts';
import { expectQueue } from '../settings/settings.ts';
import { storedOptionsOf } from '../stored-options.ts';
import { carriedOfKey, readCarried } from './carried-jobs.ts';
import { inspectJobs, isJobOf } from './job-details.ts';
import { findJob } from './job-ids.ts';
import { placedJob, readLog, recordFields, summaryOf, visitRecords } from './job-records.ts';

/** How long one request searches. */
const SEARCH_MS = 2_000;
const FOUND_DEFAULT = 100;
const FOUND_MAX = 1_000;
const READ_BYTES = 512 * 1024;
/** How many offsets the first read of a partition covers. Later reads adapt to the size of the records. */
const FIRST_SPAN = 256;

interface Source {
  readonly topic: CatalogTopic;
  readonly partition: number;
}

/** Selects the records of one source. */
interface Wanted {
  /** Undefined if any key will do. */
  readonly key: Buffer | undefined;
  readonly hasName: (record: DecodedRecord) => boolean;
}

/** The wanted records among those from `from` up to the previous chunk, newest first. */
interface Chunk {
  readonly from: number;
  readonly records: readonly DecodedRecord[];
}

export async function findJobs(context: QueueContext, fields: FieldsOf<'findJobs'>): Promise<FoundJobs> {
  const { env, host, routes } = context;
  const { queue, after, name } = fields;
  const topic = routes.topic({ name: fields.topic });
  const { deadLetters } = expectQueue(topic, queue);
  const key = fields.key === undefined ? undefined : Buffer.from(fields.key);
  const routingKey = routingKeyOf({ key, name });
  if (routingKey === undefined) throw new LogError('INVALID', 'A search needs the key or the name of a job, or both.');
  const max = Math.min(fields.max ?? FOUND_DEFAULT, FOUND_MAX);
  const letters = deadLetters === false ? undefined : host.catalog.topic(deadLetters);
  const sources = [...sourcesOf(topic, routingKey), ...(letters === undefined ? [] : sourcesOf(letters, routingKey))];
  const untilMs = env.clock.monotonicMs() + SEARCH_MS;
  const jobs: ListedJob[] = [];
  let { at, before } = parseCursor(after, sources.length);
  const page = (): FoundJobs => ({ jobs, next: `${sources.length}-${at}-${before}` });
  try {
    for (; at < sources.length; at += 1, before = NUMBER_MAX) {
      const source = sources[at]!;
      const hasJobs = source.topic === topic;
      const jobsOf = hasJobs ? jobsOfRecords : jobsOfLetters;
      const hasName = (record: DecodedRecord): boolean =>
        name === undefined || storedOptionsOf(topic, hasJobs ? record : originalOf(record))?.name === name;
      for await (const { from, records } of chunksOf(context, source, { key, hasName }, before, hasJobs)) {
        const chosen = records.slice(0, max - jobs.length);
        jobs.push(...(await jobsOf(context, topic, queue, source, chosen)));
        const isPartial = chosen.length < records.length;
        before = isPartial ? chosen.at(-1)!.offset : from;
        if (isPartial || jobs.length === max || env.clock.monotonicMs() >= untilMs) return page();
      }
    }
    return { jobs };
  } catch (error) {
    if (!LogError.is(error) || jobs.length === 0) throw error;
    // The caller gets the jobs that were found, and the error with the next page.
    return page();
  }
}

/** A key may be in any partition, because a producer can choose one, and partitions can be added. */
function sourcesOf(topic: CatalogTopic, key: Uint8Array): readonly Source[] {
  const { length } = topic.partitions;
  const home = partitionOfKey(key, length);
  return Array.from({ length }, (_, at) => ({ topic, partition: (home + at) % length }));
}

/** A cursor has the number of sources, because added partitions change their order. @throws LogError INVALID */
function parseCursor(after: string | undefined, sources: number): { readonly at: number; readonly before: number } {
  if (after === undefined) return { at: 0, before: NUMBER_MAX };
  const [count, at, before] = /^(\d{1,9})-(\d{1,9})-(\d{1,16})$/.exec(after)?.slice(1).map(Number) ?? [];
  if (at === undefined || before === undefined)
    throw new LogError('INVALID', 'after is the `next` of an earlier answer.');
  if (count !== sources)
    throw new LogError('INVALID', 'The partitions have changed during the search. Start it again.');
  return { at, before };
}

/** Reads a partition backward from an offset. A log is read forward, so each read must span up to the previous one. */
async function* chunksOf(
  context: QueueContext,
  source: Source,
  wanted: Wanted,
  end: number,
  hasJobs: boolean,
): AsyncGenerator<Chunk> {
  const { key, hasName } = wanted;
  let { earliest, tail } = await boundsOf(context, source);
  let span = FIRST_SPAN;
  for (let before = Math.min(end, tail); before > earliest;) {
    const offset = Math.max(earliest, before - span);
    const where = { topic: { id: source.topic.id }, partition: source.partition };
    let read: ReadResult;
    try {
      read = await readLog(context, { ...where, start: { kind: 'offset', offset }, bytesMax: READ_BYTES });
    } catch (error) {
      if (!LogError.is(error) || error.code !== 'TRIMMED') throw error;
      earliest = Math.max(offset + 1, error.details.earliest ?? 0);
      continue;
    }
    const { batches, nextOffset } = read;
    if (nextOffset <= offset) throw new LogError('NOT_YET', `The record at offset ${offset} cannot be read yet.`);
    if (nextOffset < before) {
      span = Math.ceil((before - offset) / 2);
      continue;
    }
    const below = batches.filter((batch) => readBatchHeader(batch).baseOffset < before);
    const from = Math.max(
      earliest,
      Math.min(offset, ...below.slice(0, 1).map((one) => readBatchHeader(one).baseOffset)),
    );
    const records = below.flatMap((batch) => wantedIn(batch, wanted));
    yield { from, records: records.filter((record) => from <= record.offset && record.offset < before).reverse() };
    if (below.reduce((sum, { length }) => sum + length, 0) < READ_BYTES / 2) span *= 2;
    before = from;
    await context.nextTick();
  }
  for (let before = Math.min(end, earliest); before > 0 && hasJobs;) {
    const { records, next = -1 } = await readCarried(
      context,
      source.topic,
      source.partition,
      carriedOfKey(key, before),
    );
    before = next + 1;
    const ofKey = records.filter((record) => key === undefined || (record.key !== undefined && key.equals(record.key)));
    yield { from: before, records: ofKey.filter(hasName) };
  }
}

function boundsOf(context: QueueContext, { topic, partition }: Source): Promise<Pick<ReadResult, 'earliest' | 'tail'>> {
  return readLog(context, { topic: { id: topic.id }, partition, start: { kind: 'latest' }, bytesMax: 1 });
}

function wantedIn(batch: Uint8Array, { key, hasName }: Wanted): readonly DecodedRecord[] {
  const offsets: number[] = [];
  visitRecords(batch, (record) => {
    // Only a record with headers can have a name.
    const mayMatch = key ? record.keyBytes === key.length && key.equals(record.key!) : record.headers.length > 0;
    if (mayMatch) offsets.push(record.offset);
  });
  const records = offsets.length === 0 ? undefined : recordsOf(batch);
  return offsets.flatMap((offset) => records?.get(offset) ?? []).filter(hasName);
}

/** The record in a dead letter. A letter that lacks it still has its key. */
function originalOf(letter: DecodedRecord): DecodedRecord {
  return recordIn(letter) ?? { ...letter, headers: [] };
}

async function jobsOfRecords(
  context: QueueContext,
  topic: CatalogTopic,
  queue: string,
  { partition }: Source,
  records: readonly DecodedRecord[],
): Promise<readonly ListedJob[]> {
  const offsets = records.filter((record) => isJobOf(topic, queue, record)).map(({ offset }) => offset);
  const jobs = offsets.length === 0 ? [] : await inspectJobs(context, topic, partition, queue, offsets);
  const byOffset = new Map(records.map((record) => [record.offset, record]));
  return jobs.map((job) => listed(context, topic, partition, job, byOffset.get(job.offset)!));
}

/** Returns the jobs that have only these dead letters left. The others were found through their records. */
async function jobsOfLetters(
  context: QueueContext,
  topic: CatalogTopic,
  queue: string,
  source: Source,
  letters: readonly DecodedRecord[],
): Promise<readonly ListedJob[]> {
  const { groupId } = source.topic.partitions[source.partition]!;
  const positions = letters.flatMap((letter) => {
    const about = readDeadLetter(letter);
    return (about?.topic === topic.name && findJob(context.host.catalog, topic, about.origin)) || [];
  });
  const byOffset = new Map(letters.map((letter) => [letter.offset, letter]));
  const found: ListedJob[] = [];
  for (const partition of new Set(positions.map((position) => position.partition))) {
    const rows = positions.filter((position) => position.partition === partition);
    const offsets = [...new Set(rows.map(({ offset }) => offset))];
    for (const job of await inspectJobs(context, topic, partition, queue, offsets)) {
      // A job that has died several times has several dead letters, of which it names the last.
      const letter = job.copy?.group === groupId ? byOffset.get(job.copy.offset) : undefined;
      const ref = { group: topic.partitions[partition]!.groupId, offset: job.offset };
      if (letter === undefined || !isLetterOf(context.host.catalog, ref, job.copy!, letter)) continue;
      if (!(await hasRecord(context, { topic, partition }, job.offset)))
        found.push(listed(context, topic, partition, job, originalOf(letter)));
    }
  }
  return found;
}

async function hasRecord(context: QueueContext, { topic, partition }: Source, offset: number): Promise<boolean> {
  try {
    const start = { kind: 'offset', offset } as const;
    const { batches } = await readLog(context, { topic: { id: topic.id }, partition, start, bytesMax: 1 });
    return batches.some((batch) => recordsOf(batch)?.has(offset));
  } catch (error) {
    if (!LogError.is(error) || error.code !== 'TRIMMED') throw error;
    return (await readCarried(context, topic, partition, { offsets: [offset] })).records.length > 0;
  }
}

function listed(
  context: QueueContext,
  topic: CatalogTopic,
  partition: number,
  inspected: InspectedJob,
  record: DecodedRecord,
): ListedJob {
  return { ...placedJob(context, topic, partition, summaryOf(inspected)), ...recordFields(topic, record) };
}
