/**
 * Enqueues one job or a list, on any node. That is one append whose records carry their options, so a crash leaves
 * either all new jobs of the partition or none. The leader leaves out those whose names are taken (leader/enqueuer.ts).
 *
 * The jobs of a merged list come from separate calls, so each is stored in the form that it would have alone. Names in
 * the released form then make the whole append conditional. After a refusal, the client sends each job on its own.
 */

import type { AppendRequest, AppendResult } from '../../broker/api.ts';
import {
  allowForms,
  confirmForms,
  formOf,
  type JobForm,
  jobRecord,
  listedJob,
  type NewJob,
} from '../../broker/job-record.ts';
import { checkBatch } from '../../broker/record-check.ts';
import type { CatalogTopic } from '../../machines/index.ts';
import { crc32c } from '../../partition/index.ts';
import {
  checkedJobOptions,
  decodeRecords,
  encodeRecordBatch,
  forJobAt,
  hasPlainRecords,
  JOBS_PER_LIST_MAX,
  LogError,
  offsetAt,
} from '../../protocol/index.ts';
import type { QueueContext } from './context.ts';
import { jobIdAt } from './job-ids.ts';
import { findJobNamed, nameTaken, withoutNamedJob } from './job-names.ts';

export type Append = (request: AppendRequest) => Promise<AppendResult>;

/** Retention can free a name between the refusal of an append and the lookup of the job. */
const ATTEMPTS_MAX = 3;

/** @throws LogError VERSION_CONFLICT with the detail `job` if the name of a single job is taken. */
export async function enqueue(context: QueueContext, request: AppendRequest, append: Append): Promise<AppendResult> {
  const { env, routes, options } = context;
  const { partition } = request;
  const route = routes.partition(request.topic, partition);
  const origin = request.isJobList === true ? 'list' : 'job';
  const calledAs = request.isMerged === true ? 'job' : origin;
  expectShape(request, checkBatch(route, request.batch, options).recordCount);
  const jobs = jobsIn(request, env.clock.nowMs());
  await confirmForms(context, route.topic, jobs, calledAs);
  const topic = routes.topic({ id: route.topic.id });
  const nowMs = env.clock.nowMs();
  const records = jobs.map((job, at) => forJob(request, at, () => jobRecord(topic, job, calledAs, nowMs)));
  const forms = jobs.map((job) => formOf(topic, job, calledAs));
  if (jobs.length > 1) expectOneCondition(jobs, forms);
  await allowForms(context, topic, forms);
  const { name, replace } = jobs[0]!.options;
  const isChecked = forms.includes('options');
  const ifVersion = isChecked || name === undefined || replace === true ? undefined : 'new';
  // Only the leader knows whether a stream name is in the table of names too. This node's catalog may lag.
  const jobOrigin = isChecked || name !== undefined ? origin : undefined;
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt += 1) {
    const batch = encodeRecordBatch(records, { nowMs, crc32c, isStored: true });
    let result: AppendResult;
    try {
      // With a leading spread, each request would get a hidden class of its own, and slow down all appends.
      result = await append(Object.assign({}, request, { topic: { id: topic.id }, batch, ifVersion, jobOrigin }));
    } catch (error) {
      if (ifVersion === undefined || !LogError.is(error) || error.code !== 'VERSION_CONFLICT') throw error;
      if (origin === 'list') throw error;
      const id = await findJobNamed(context, topic, { name: name! });
      if (id === undefined) continue;
      throw nameTaken(name!, id);
    }
    // The append may have waited for an accepted loss, which starts a timeline.
    const enqueued = enqueuedJobs(context.host.catalog.topicById(topic.id) ?? topic, result);
    if (origin === 'list') return { jobs: enqueued, ...result };
    const { id, isNew } = enqueued[0]!;
    if (!isNew) throw nameTaken(name!, id!);
    return { jobId: id, ...result };
  }
  throw withoutNamedJob(topic, name!);
}

/** Returns the key that each job of a request has in a topic with streams. */
export function keysOfJobs(request: AppendRequest, nowMs: number): readonly (Uint8Array | undefined)[] {
  if (!hasPlainRecords(request.batch)) return [undefined];
  return jobsIn(request, nowMs).map(({ record, options: { name, keepNameMs } }) => {
    return record.key ?? (name === undefined || keepNameMs !== undefined ? undefined : Buffer.from(name));
  });
}

/** @throws LogError INVALID */
function expectShape({ job, isJobList, ifVersion, mirrorEpoch, isAnywhere }: AppendRequest, count: number): void {
  const isPlain = (ifVersion ?? mirrorEpoch) === undefined && isAnywhere !== true;
  if (isJobList !== true) {
    if (count === 1 && isPlain) return;
    throw new LogError('INVALID', 'A job is one record, without ifVersion, isAnywhere or mirrorEpoch.');
  }
  if (count <= JOBS_PER_LIST_MAX && isPlain && job === undefined) return;
  const what = `A list has at most ${JOBS_PER_LIST_MAX} jobs, and takes no job, ifVersion, isAnywhere or mirrorEpoch.`;
  throw new LogError('INVALID', what);
}

/** @throws LogError INVALID unless no job has a stream name, or each needs a new stream of its own. */
function expectOneCondition(jobs: readonly NewJob[], forms: readonly JobForm[]): void {
  const released = jobs.filter(({ options }, at) => forms[at] === 'released' && options.name !== undefined);
  const unique = new Set(released.flatMap(({ options }) => (options.replace === true ? [] : options.name)));
  if (released.length === 0 || unique.size === jobs.length) return;
  const what = 'Names that are streams can be merged only with each other, once each, and without replace.';
  throw new LogError('INVALID', `${what} Enqueue these jobs one by one.`);
}

/** @throws LogError INVALID */
function jobsIn(request: AppendRequest, nowMs: number): readonly NewJob[] {
  return decodeRecords(request.batch, 0, JOBS_PER_LIST_MAX).map((record, at) => {
    if (request.isJobList === true) return forJobAt(at, () => listedJob(record, nowMs));
    return { record, options: checkedJobOptions({ key: record.key, ...request.job }, nowMs) };
  });
}

function forJob<T>({ isJobList }: AppendRequest, index: number, check: () => T): T {
  return isJobList === true ? forJobAt(index, check) : check();
}

function enqueuedJobs(topic: CatalogTopic, result: AppendResult): NonNullable<AppendResult['jobs']> {
  const duplicates = new Set(result.duplicates);
  return Array.from({ length: result.recordCount }, (_, at) => {
    const offset = result.offsets?.[at] ?? offsetAt(result, at);
    const id = offset === undefined ? undefined : jobIdAt(topic, result.partition, offset);
    return { id, isNew: !duplicates.has(at) };
  });
}
