/**
 * Enqueues a job, on any node. That is one append: the record carries the name and the due time, and the condition that
 * its stream is new makes the name unique. So a crash leaves either the whole job or nothing.
 */
import type { AppendRequest, AppendResult } from '../../broker/api.ts';
import { isMarked, jobRecord } from '../../broker/job-record.ts';
import { checkBatch } from '../../broker/record-check.ts';
import { crc32c } from '../../partition/index.ts';
import { decodeRecords, encodeRecordBatch, type JobOptions, LogError, NAMES_LEVEL } from '../../protocol/index.ts';
import type { QueueContext } from './context.ts';
import { jobIdAt } from './job-ids.ts';
import { findJobNamed } from './job-names.ts';

export type EnqueueRequest = AppendRequest & { readonly job: JobOptions };
export type Append = (request: AppendRequest) => Promise<AppendResult>;

/** Retention can free a name between the refusal of an append and the lookup of the job. */
const ATTEMPTS_MAX = 3;

/** @throws LogError VERSION_CONFLICT with the detail `job` if the name is taken. */
export async function enqueue(context: QueueContext, request: EnqueueRequest, append: Append): Promise<AppendResult> {
  const { env, host, routes, topics, options } = context;
  const { job, partition } = request;
  const route = routes.partition(request.topic, partition);
  const { topic } = route;
  const isPlain = (request.ifVersion ?? request.mirrorEpoch) === undefined && request.isAnywhere !== true;
  if (checkBatch(route, request.batch, options).recordCount !== 1 || !isPlain) {
    throw new LogError('INVALID', 'A job is one record, without ifVersion, isAnywhere or mirrorEpoch.');
  }
  const nowMs = env.clock.nowMs();
  const record = jobRecord(topic, decodeRecords(request.batch)[0]!, job, nowMs);
  if (isMarked(job) && host.catalog.level < NAMES_LEVEL)
    await topics.change({ kind: 'raise-level', level: NAMES_LEVEL });
  const { name } = job;
  const ifVersion = name === undefined || job.replace === true ? undefined : 'new';
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt += 1) {
    try {
      const batch = encodeRecordBatch([record], { nowMs, crc32c, isStored: true });
      const result = await append({ ...request, topic: { id: topic.id }, batch, ifVersion });
      return result.baseOffset === undefined
        ? result
        : { ...result, jobId: jobIdAt(topic, partition, result.baseOffset) };
    } catch (error) {
      if (name === undefined || !LogError.is(error) || error.code !== 'VERSION_CONFLICT') throw error;
      const id = await findJobNamed(context, topic, name);
      if (id === undefined) continue;
      throw new LogError('VERSION_CONFLICT', `Job ${id} has the name ${JSON.stringify(name)}.`, {
        details: { job: id },
      });
    }
  }
  const what = `Stream ${JSON.stringify(name)} exists, but has no named job. Choose another name, or use replace.`;
  throw new LogError('INVALID', what, { details: { topic: topic.name } });
}
