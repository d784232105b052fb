/** Lists the finished jobs of a queue, newest first, from the streams of its steps topic. */
import type { CatalogTopic } from '../../../machines/index.ts';
import {
  type FieldsOf,
  historyStreamOf,
  type JobList,
  type ListedJob,
  LogError,
  type StreamList,
  stepsTopicOf,
} from '../../../protocol/index.ts';
import type { InspectedJob } from '../calls.ts';
import type { QueueContext } from '../context.ts';
import { inspectJobs } from '../jobs/job-details.ts';
import { findJob, type JobPosition, jobIdAt } from '../jobs/job-ids.ts';
import { type JobOfPartition, summaryOf, withKeys } from '../jobs/job-records.ts';
import { expectHistory, flushHistory } from './finished-jobs.ts';
import { findEarlierJob, withHistory } from './read.ts';
import type { QueuePlace } from './steps-topic.ts';

/** How many pages of streams one request searches. The topic also has steps, answers and other queues. */
const PAGES_MAX = 20;
/** How many histories are read concurrently. */
const READS_AT_ONCE = 16;

export async function listFinished(
  context: QueueContext,
  topic: CatalogTopic,
  { queue, after, partial = false }: FieldsOf<'listJobs'>,
  max: number,
): Promise<JobList<ListedJob>> {
  expectHistory(topic, queue);
  if (after === undefined) await flushHistory(context, topic, queue);
  const prefix = historyStreamOf(queue, '');
  const positions: JobPosition[] = [];
  let page: StreamList = { streams: [], next: after };
  for (let pages = 0; pages < PAGES_MAX && positions.length < max; pages += 1) {
    const wanted = { topic: stepsTopicOf(topic.name), max: max - positions.length, after: page.next, partial };
    page = await context.streams.listStreams(wanted);
    for (const { stream } of page.streams) {
      const job = stream.startsWith(prefix) && findJob(context.host.catalog, topic, stream.slice(prefix.length));
      if (job && stream === prefix + jobIdAt(topic, job.partition, job.offset)) positions.push(job);
    }
    if (page.next === undefined || page.missing !== undefined) break;
  }
  const missing = [...(page.missing ?? [])];
  const rows: JobOfPartition<InspectedJob>[] = [];
  for (const partition of new Set(positions.map((position) => position.partition))) {
    const offsets = positions.filter((position) => position.partition === partition).map(({ offset }) => offset);
    try {
      const jobs = await readFinished(
        context,
        { topic, queue, partition },
        offsets.sort((a, b) => a - b),
      );
      rows.push(...jobs.map((job) => ({ partition, job })));
    } catch (error) {
      if (!partial || !LogError.is(error) || !error.retriable) throw error;
      missing.push({ partition, reason: error.message });
    }
  }
  const jobs = (await withKeys(context, topic, rows)).toSorted(
    (a, b) => b.finishedMs! - a.finishedMs! || b.offset - a.offset,
  );
  return { jobs, ...(page.next !== undefined && { next: page.next }), ...(missing.length > 0 && { missing }) };
}

/** Leaves out the jobs that have been reopened. */
async function readFinished(
  context: QueueContext,
  place: QueuePlace,
  offsets: readonly number[],
): Promise<readonly InspectedJob[]> {
  const jobs: InspectedJob[] = [];
  for (let at = 0; at < offsets.length; at += READS_AT_ONCE) {
    const some = offsets.slice(at, at + READS_AT_ONCE);
    const inspected = await inspectJobs(context, place.topic, place.partition, place.queue, some);
    const reads = some.map((offset) => {
      const job = inspected.find((other) => other.offset === offset);
      return job === undefined ? findEarlierJob(context, place, offset) : withHistory(context, place, job);
    });
    for (const job of await Promise.all(reads)) if (job?.outcome !== undefined) jobs.push(summaryOf(job));
  }
  return jobs;
}
