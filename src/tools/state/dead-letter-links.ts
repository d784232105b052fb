/**
 * Matches exported jobs with the dead letters and records that the target has. The state of a queue, its topic and its
 * dead-letter topic were copied at different moments, or the dead letters not at all:
 *
 * - A job whose letter was not copied is rejected again, which gives it a new letter.
 * - A job may have died after the export, and retention may have removed its record since. Its letter is searched for.
 * - Without the dead-letter topic, a job needs its record. If that is gone, a later redrive scans for letters.
 * - An open job whose record is in a parcel needs no letter. One that names it may be from an earlier queue.
 */
import type { Client, TopicInfo } from '../../client/index.ts';
import {
  type DecodedRecord,
  decodeRecords,
  type ExportedJob,
  firstChars,
  forkOf,
  historyOf,
  LogError,
  type OffsetSpan,
  REASON_CHARS_MAX,
  readDeadLetter,
  type Timeline,
  timelineAt,
} from '../../protocol/index.ts';
import { concurrently } from '../copy/concurrently.ts';
import { isTrimmed, readFrom } from '../copy/read-batches.ts';
import { ignoring } from '../copy/refusal.ts';
import type { ImportContext } from './feature-state.ts';
import { covers } from './packed-ranges.ts';
import { carriedOffsets } from './parcels.ts';
import type { ExportedQueue } from './queue-items.ts';

/** What one partition of a queue imports. */
export interface LinkedPartition {
  readonly partition: number;
  readonly jobs: readonly ExportedJob[];
  readonly dispatched: readonly OffsetSpan[];
  readonly unscannedBelow: number | undefined;
}

export interface LinkedQueue {
  readonly partitions: readonly LinkedPartition[];
  /** How many jobs were left out because a dead-letter topic is missing, by its name. */
  readonly unlinked: ReadonlyMap<string, number>;
}

/** The offsets of a partition of the dead-letter topic at which it has the letters of the source. */
interface SharedRange {
  readonly earliest: number;
  readonly end: number;
}

export async function linkDeadLetters(
  context: ImportContext,
  topic: TopicInfo,
  queue: ExportedQueue,
  removesSettled: boolean,
): Promise<LinkedQueue> {
  const { client } = context;
  const { deadLetters } = queue.settings;
  const sharedIn = new Map<string, readonly SharedRange[]>();
  for (const [name, history] of queue.letters) {
    const ranges = history && (await sharedLetters(context, name, history));
    if (ranges !== undefined) sharedIn.set(name, ranges);
  }
  let letters: Promise<readonly FoundLetter[]> | undefined;
  const unlinked = new Map<string, number>();
  const partitions: LinkedPartition[] = [];
  const tails = context.tails.get(topic.name)!;
  const starts: number[] = [];
  await concurrently(tails.keys(), async (partition) => {
    starts[partition] = (await client.topic(topic.name).tail(partition)).earliest;
  });
  for (const [partition, tail] of tails.entries()) {
    const { exact, jobs: all = [] } = queue.partitions.get(partition) ?? {};
    const earliest = starts[partition]!;
    const spans = (exact?.dispatched ?? []).filter(({ first }) => first < tail);
    const dispatched = spans.map(({ first, last }) => ({ first, last: Math.min(last, tail - 1) }));
    const jobs = new Map(all.filter(({ offset }) => offset < tail).map((job) => [job.offset, job]));
    let unscannedBelow = exact?.unscannedBelow;
    let carried: ReadonlySet<number> | undefined;
    const isCarried = async (offset: number): Promise<boolean> => {
      if (jobs.get(offset)?.state !== 'open') return false;
      carried ??= await carriedOffsets(client, topic.name, partition);
      return carried.has(offset);
    };
    for (const { letter, ...job } of jobs.values()) {
      if (letter === undefined) continue;
      const name = letter.topic ?? String(deadLetters);
      const shared = sharedIn.get(name);
      if (letter.offset < (shared?.[letter.partition]?.end ?? 0)) continue;
      if (shared === undefined && needsLetter(job, earliest, removesSettled) && !(await isCarried(job.offset))) {
        jobs.delete(job.offset);
        if (name === deadLetters) unscannedBelow = Math.max(unscannedBelow ?? 0, job.offset + 1);
        unlinked.set(name, (unlinked.get(name) ?? 0) + 1);
      } else jobs.set(job.offset, shared === undefined ? job : awaitingLetter(job));
    }
    const isLost = (offset: number): boolean => {
      if (offset >= earliest) return false;
      const job = jobs.get(offset);
      return job === undefined ? !covers(dispatched, offset) : job.letter === undefined;
    };
    const gapStarts = [0, ...dispatched.map(({ last }) => last + 1)];
    if (sharedIn.size > 0 && [...gapStarts, ...jobs.keys()].some(isLost)) {
      letters ??= findLetters(client, topic, queue.settings.name, sharedIn);
      const found = (await letters).filter((letter) => letter.partition === partition && isLost(letter.job.offset));
      for (const { job } of found) if (!(await isCarried(job.offset))) jobs.set(job.offset, job);
    }
    partitions.push({ partition, jobs: [...jobs.values()], dispatched, unscannedBelow });
  }
  return { partitions, unlinked };
}

/** Whether the dead letter may be the only copy of the job's record. */
function needsLetter({ offset, state }: ExportedJob, earliest: number, removesSettled: boolean): boolean {
  return offset < earliest || (state === 'dead' && removesSettled);
}

/** A dead job whose letter was not copied gets a new one. */
function awaitingLetter(job: ExportedJob): ExportedJob {
  return job.state === 'dead' ? { ...job, state: 'rejected' } : job;
}

/** @returns undefined if the dead-letter topic here is not a copy of the one in the source. */
async function sharedLetters(
  { client, lookups }: ImportContext,
  deadLetters: string,
  history: readonly Timeline[],
): Promise<readonly SharedRange[] | undefined> {
  const topic = await lookups.run('describeTopic', { topic: deadLetters }).catch(ignoring('TOPIC_NOT_FOUND'));
  if (topic === undefined) return undefined;
  const { clusterId = '' } = await client.admin.cluster();
  const ranges: SharedRange[] = [];
  for (const { partition } of topic.partitions) {
    const fork = forkOf(history, historyOf(topic, clusterId), partition);
    if (fork === undefined) return undefined;
    const { earliest, offset: tail } = await client.topic(deadLetters).tail(partition);
    ranges.push({ earliest, end: Math.min(fork, tail) });
  }
  return ranges;
}

interface FoundLetter {
  /** The partition of the job. */
  readonly partition: number;
  readonly job: ExportedJob;
}

/** The dead letters of a queue that contain their record, as dead jobs. */
async function findLetters(
  client: Client,
  topic: TopicInfo,
  queue: string,
  sharedIn: ReadonlyMap<string, readonly SharedRange[]>,
): Promise<readonly FoundLetter[]> {
  const { clusterId = '' } = await client.admin.cluster();
  const history = historyOf(topic, clusterId);
  const found: FoundLetter[] = [];
  const sources = [...sharedIn].flatMap(([name, ranges]) => ranges.map((range, at) => ({ name, at, range })));
  for (const { name, at, range } of sources) {
    for await (const record of recordsIn(client, name, at, range)) {
      const about = readDeadLetter(record);
      if (about?.topic !== topic.name || about.queue !== queue || about.missing !== undefined) continue;
      const [, timeline, partition, offset] = /^(\d+)-(\d{1,9})-(\d{1,16})$/.exec(about.origin) ?? [];
      if (offset === undefined) continue;
      // An earlier topic of this name, or a timeline that was lost, had another job at this offset.
      if (timelineAt(history, Number(partition), Number(offset)).number !== Number(timeline)) continue;
      const job: ExportedJob = {
        offset: Number(offset),
        state: 'dead',
        timeMs: Math.max(0, record.timestampMs),
        deliveries: about.deliveries,
        losses: 0,
        letter: { topic: name, partition: at, offset: record.offset },
        error: firstChars(about.reason, REASON_CHARS_MAX),
      };
      found.push({ partition: Number(partition), job });
    }
  }
  return found;
}

async function* recordsIn(
  client: Client,
  topic: string,
  partition: number,
  { earliest, end }: SharedRange,
): AsyncGenerator<DecodedRecord> {
  for (let from = earliest; from < end;) {
    const read = await readFrom(client.topic(topic), partition, from);
    if (isTrimmed(read)) from = read.details.earliest;
    else if (LogError.is(read)) throw read;
    else {
      for (const { bytes } of read.batches) yield* decodeRecords(bytes, from).filter(({ offset }) => offset < end);
      from = read.nextOffset;
    }
  }
}
