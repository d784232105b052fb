/**
 * Enqueues one job or a list, on any node. That is one append whose records carry their options, so a crash leaves
 * either all new jobs of the partition or none. The leader leaves out those whose names are taken (enqueuer.ts).
 */

import type { AppendRequest, AppendResult } from '../../../broker/api.ts';
import { allowForms, formOf, jobRecord, listedJob, type NewJob } from '../../../broker/appends/job-record.ts';
import { checkBatch } from '../../../broker/appends/record-check.ts';
import type { CatalogTopic } from '../../../machines/index.ts';
import { crc32c } from '../../../partition/index.ts';
import {
  checkedJobOptions,
  decodeRecords,
  encodeRecordBatch,
  forJobAt,
  hasPlainRecords,
  JOBS_PER_LIST_MAX,
  LogError,
  offsetAt,
} from '../../../protocol/index.ts';
import type { QueueContext } from '../context.ts';
import { jobIdAt } from './job-ids.ts';
import { nameTaken } from './job-names.ts';

export type Append = (request: AppendRequest) => Promise<AppendResult>;

/** @throws LogError VERSION_CONFLICT with the detail `job` if the name of a single job is taken. */
export async function enqueue(context: QueueContext, request: AppendRequest, append: Append): Promise<AppendResult> {
  const { env, routes, options } = context;
  const { partition } = request;
  const route = routes.partition(request.topic, partition);
  const origin = request.isJobList === true ? 'list' : 'job';
  expectShape(request, checkBatch(route, request.batch, options).recordCount);
  const { topic } = route;
  const nowMs = env.clock.nowMs();
  const jobs = jobsIn(request, nowMs);
  const records = jobs.map((job, at) => forJob(request, at, () => jobRecord(topic, job, origin, nowMs)));
  const forms = jobs.map(formOf);
  await allowForms(context, topic, forms);
  const jobOrigin = forms.includes('options') ? origin : undefined;
  const batch = encodeRecordBatch(records, { nowMs, crc32c, isStored: true });
  // With a leading spread, each request would get a hidden class of its own, and slow down all appends.
  const result = await append(Object.assign({}, request, { topic: { id: topic.id }, batch, jobOrigin }));
  // The append may have waited for an accepted loss, which starts a timeline.
  const enqueued = enqueuedJobs(context.host.catalog.topicById(topic.id) ?? topic, result);
  if (origin === 'list') return { jobs: enqueued, ...result };
  const { id, isNew } = enqueued[0]!;
  if (!isNew) throw nameTaken(jobs[0]!.options.name!, id!);
  return { jobId: id, ...result };
}

/** Returns the key of each job of a request. */
export function keysOfJobs(request: AppendRequest, nowMs: number): readonly (Uint8Array | undefined)[] {
  if (!hasPlainRecords(request.batch)) return [undefined];
  return jobsIn(request, nowMs).map(({ record }) => record.key);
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
