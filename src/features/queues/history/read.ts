/**
 * Reads the history of jobs, on any node. The queue's leader is asked first and the steps topic second. A pending row
 * is removed only after its record was committed, so a reader cannot miss both.
 */
import { historyStreamOf, isFinishedState, stepsTopicOf } from '../../../protocol/index.ts';
import type { InspectedJob } from '../calls.ts';
import type { QueueContext } from '../context.ts';
import { jobIdAt } from '../jobs/job-ids.ts';
import { recordsIn } from '../jobs/job-timeline.ts';
import { queueIn } from '../settings/settings.ts';
import { decodeEntry, describes, type HistoryEntry, stateAfter } from './entries.ts';
import type { QueuePlace } from './steps-topic.ts';

/** How many records of a job's stream are read. It has one for each time that the job ended or a write was repeated. */
const RECORDS_MAX = 1_000;

/** Adds its history to a job that the leader has described as finished. @throws LogError if it is unreadable now. */
export async function withHistory(
  context: QueueContext,
  { topic, queue, partition }: QueuePlace,
  job: InspectedJob,
): Promise<InspectedJob> {
  if (!isFinishedState(job.state) || job.outcome !== undefined || queueIn(topic, queue)?.history !== true) return job;
  const steps = context.host.catalog.topic(stepsTopicOf(topic.name));
  const stream = historyStreamOf(queue, jobIdAt(topic, partition, job.offset));
  let latest: HistoryEntry | undefined;
  let records = 0;
  for await (const { value } of steps?.streams === true ? recordsIn(context, steps, stream) : []) {
    const entry = decodeEntry(Buffer.from(value).toString());
    // The last record may be a late write of a deposed leader.
    if (entry && describes(entry, job.state) && entry.finishedMs >= (latest?.finishedMs ?? 0)) latest = entry;
    records += 1;
    if (records === RECORDS_MAX) break;
  }
  if (latest !== undefined) return { ...job, ...latest, state: stateAfter(latest) };
  return job.state === 'completed' ? { ...job, resultOmitted: 'not retained' } : job;
}

/**
 * Finds a job before the start of a queue with `from: 'latest'`. After a restore or a promotion, that includes the
 * finished jobs of the source, and only their history tells them from records that never were jobs.
 */
export async function findEarlierJob(
  context: QueueContext,
  place: QueuePlace,
  offset: number,
): Promise<InspectedJob | undefined> {
  const job = await withHistory(context, place, { offset, state: 'finished', deliveries: 0 });
  return job.outcome === undefined ? undefined : job;
}
