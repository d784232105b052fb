/** Gathers what is known about one job, on any node: its state from the leader, and the rest from the logs. */
import { REQUEST_MS } from '../../../broker/leaders/leader-requests.ts';
import type { CatalogTopic } from '../../../machines/index.ts';
import {
  type DecodedRecord,
  type FieldsOf,
  isFinishedState,
  isForQueue,
  type JobDetails,
  jobIdOf,
  LogError,
  type MissingJobPart,
  markerOf,
  type StoredOptions,
} from '../../../protocol/index.ts';
import type { InspectedJob } from '../calls.ts';
import type { QueueContext } from '../context.ts';
import { findEarlierJob, withHistory } from '../history/read.ts';
import { expectQueue } from '../settings/settings.ts';
import { storedOptionsOf } from '../stored-options.ts';
import { readCarried } from './carried-jobs.ts';
import { expectJob, jobSourceOf } from './job-ids.ts';
import { jobIdIn } from './job-names.ts';
import { inTime, jobRecordOf, keyField, placedJob, recordInLetter } from './job-records.ts';
import { readTimeline } from './job-timeline.ts';
import { unreadablePart } from './unreadable-part.ts';

export async function getJob(context: QueueContext, fields: FieldsOf<'getJob'>): Promise<JobDetails> {
  const { queue } = fields;
  const topic = context.routes.topic({ name: fields.topic });
  expectQueue(topic, queue);
  const id = await jobIdIn(context, topic, fields);
  const { partition, offset } = expectJob(context.host.catalog, topic, id);
  const notFound = (why: string): LogError =>
    new LogError('NOT_FOUND', `Queue "${queue}" has no job ${id}: ${why}.`, { details: { topic: topic.name } });
  const place = { topic, queue, partition };
  const [known] = await inspectJobs(context, topic, partition, queue, [offset]);
  const inspected = known ?? (await findEarlierJob(context, place, offset));
  if (inspected === undefined) throw notFound('its offset lies before the start of the queue or after the last record');

  const missing: MissingJobPart[] = [];
  const readPart = async <T>(part: MissingJobPart['part'], reading: Promise<T>): Promise<T | undefined> => {
    try {
      return await inTime(context, reading);
    } catch (error) {
      if (!LogError.is(error)) throw error;
      missing.push(unreadablePart(part, error));
      return undefined;
    }
  };
  const { waitsFor, ...job } = (await readPart('history', withHistory(context, place, inspected))) ?? inspected;
  // Only its record or its history tells a finished job from an offset that never held one.
  const needsRecord = isFinishedState(job.state) && job.outcome === undefined && missing.length === 0;
  const ref = { group: topic.partitions[partition]!.groupId, offset };
  let isReading = true;
  const reading = (needsRecord ? context.deadLetters.readRecord(ref) : context.deadLetters.shareRead(ref)).finally(
    () => {
      isReading = false;
    },
  );
  const inParcel = async (): Promise<DecodedRecord | undefined> =>
    isFinishedState(job.state) && job.outcome === undefined
      ? undefined
      : (await readCarried(context, topic, partition, { offsets: [offset] })).records[0];
  const readingAny = reading.then(
    async (found) => found ?? (await inParcel()) ?? recordInLetter(context, ref, job.copy),
  );
  const record = needsRecord ? await readingAny : await readPart('record', readingAny);
  if (record === undefined && needsRecord) throw notFound('it is settled, and its record is gone');
  if (record !== undefined && !isJobOf(topic, queue, record)) throw notFound('its record is not a job of this queue');
  // A history may outlive its record.
  if (record === undefined && job.outcome === undefined && !missing.some(({ part }) => part === 'record'))
    missing.push({ part: 'record', reason: 'is gone or malformed' });

  const placed = placedJob(context, topic, partition, job);
  // A record that was appended again from a dead letter keeps its steps under the id of the first job.
  const stepsId = record === undefined ? placed.job : jobIdOf({ ...record, offset }, jobSourceOf(topic, partition));
  const awaited = waitsFor?.kind === 'answer' ? waitsFor.names : [];
  // Further reads would overtake the overdue read of the record, and those of many retries would starve it.
  const unlessBusy = <T>(read: () => Promise<T>): Promise<T> =>
    isReading ? Promise.reject(new LogError('TIMEOUT')) : read();
  const [attempts, timeline] = await Promise.all([
    readPart(
      'attempts',
      unlessBusy(() => context.attempts.read(topic, queue, { partition, offset })),
    ),
    readPart(
      'steps',
      unlessBusy(() => readTimeline(context, topic.name, queue, stepsId, awaited)),
    ),
  ]);
  if (timeline?.omission !== undefined) missing.push({ part: 'steps', reason: timeline.omission });
  return {
    ...(record && shownOptions(storedOptionsOf(topic, record))),
    ...placed,
    ...(record === undefined ? { isKeyUnknown: true } : { ...keyField(record.key), record: jobRecordOf(record) }),
    waitsFor,
    ...attempts,
    steps: timeline?.steps,
    ...(missing.length > 0 && { missing }),
  };
}

function shownOptions(options: StoredOptions | undefined): Partial<JobDetails> {
  const { name, priority = 0, maxDeliveries, backoffMs } = options ?? {};
  return {
    ...(name !== undefined && { name }),
    ...(priority > 0 && { priority }),
    ...(maxDeliveries !== undefined && { maxDeliveries }),
    ...(backoffMs !== undefined && { backoffMs }),
  };
}

/** Asks the leader of a partition for the jobs at these offsets. Offsets outside the queue are left out. */
export async function inspectJobs(
  { env, ask }: QueueContext,
  topic: CatalogTopic,
  partition: number,
  queue: string,
  inspect: readonly number[],
): Promise<readonly InspectedJob[]> {
  const { groupId } = topic.partitions[partition]!;
  const deadlineMs = env.clock.monotonicMs() + REQUEST_MS;
  const call = { groupId, queue, inspect, withBlockers: inspect.length === 1 };
  return (await ask(groupId, 'inspect-jobs', call, deadlineMs)).head.jobs;
}

/** False for the marker of a stream, and for a dead letter that 0.2.0 has appended again for another queue. */
export function isJobOf({ streams }: CatalogTopic, queue: string, record: DecodedRecord): boolean {
  return isForQueue(record, queue) && (streams !== true || markerOf(record) === undefined);
}
