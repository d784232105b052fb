/** The record of a stored schedule: its checks, and the batch that a run appends. */
import { recordOfJson, withContent } from '../../base/record-json.ts';
import { withMoment } from '../../base/times.ts';
import type { AppendRequest } from '../../broker/api.ts';
import { jobRecord, type NewJob } from '../../broker/appends/job-record.ts';
import { checkBatch, checkRecordSize, expectMarkedValues } from '../../broker/appends/record-check.ts';
import type { Context } from '../../broker/feature.ts';
import type { CatalogTopic } from '../../machines/index.ts';
import { crc32c } from '../../partition/index.ts';
import {
  checkedJobOptions,
  encodeRecordBatch,
  enqueueHeaderOf,
  isCovered,
  isStreamCovered,
  JOB_OPTION_NAMES,
  LogError,
  objectOf,
  RECORD_BYTES_MAX,
  RECORD_HEADERS_MAX,
  type Rights,
  type ScheduleTemplate,
  STORED_RECORD_BYTES_MAX,
  shown,
  TIME_MS_MAX,
  type TopicRight,
  withoutJobOptions,
} from '../../protocol/index.ts';

const FIELDS = ['key', 'keyBase64', 'value', 'valueBase64', 'isNull', 'headers', ...JOB_OPTION_NAMES];
/** Nodes act on these headers, and what they permit depends on the caller. */
const RESERVED_HEADER = /^logdrive[.-]/;
/** The due time of the run that appended a record, in ms since the epoch as a decimal number. */
const DUE_HEADER = 'logdrive-due-ms';

/** @param nowMs The time from which the limit of `at` counts. @throws LogError INVALID */
export function jobOf(json: unknown, nowMs: number = TIME_MS_MAX): NewJob {
  const fields = objectOf(json, FIELDS, 'the record');
  const record = recordOfJson(withoutJobOptions(fields));
  return { record, options: checkedJobOptions({ ...withMoment(fields), key: record.key }, nowMs) };
}

/**
 * Returns the form in which a record is stored. That form has no `isNull`, so a run
 * deletes the key of an empty value from a compacted topic.
 * @throws LogError INVALID, TOO_LARGE
 */
export function storedRecordOf({ record: { key, value, headers = [] }, options }: NewJob): ScheduleTemplate {
  const reserved = headers.find((header) => RESERVED_HEADER.test(header.key));
  if (reserved !== undefined) {
    throw new LogError('INVALID', `The record of a stored schedule cannot have the header ${shown(reserved.key)}.`);
  }
  if (headers.some(({ isNull }) => isNull)) {
    throw new LogError('INVALID', 'The record of a stored schedule cannot have a header with isNull.');
  }
  const content: ScheduleTemplate = withContent({ ...options }, { key, value, headers });
  const stored = { ...content, key: content.key ?? undefined };
  const [actualBytes, limitBytes] = [Buffer.byteLength(JSON.stringify(stored)), STORED_RECORD_BYTES_MAX];
  if (actualBytes <= limitBytes) return stored;
  const what = `The record of a stored schedule takes ${actualBytes} bytes as JSON; the limit is ${limitBytes}.`;
  throw new LogError('TOO_LARGE', what, { details: { limitBytes, actualBytes } });
}

/** Refuses now what the topic would refuse at each run. @throws LogError INVALID, TOO_LARGE */
export function expectAppendable({ env, options }: Context, topic: CatalogTopic, job: NewJob): void {
  const { isNull } = job.record;
  if (isNull === false || (isNull === true && topic.compaction === undefined)) {
    const what = 'A stored schedule accepts isNull only as true, to delete a key of a compacted topic.';
    throw new LogError('INVALID', `${what} Remove isNull, or use client.schedule().`);
  }
  const nowMs = env.clock.nowMs();
  checkRecordSize(job.record, options.recordBytesMax ?? RECORD_BYTES_MAX);
  jobRecord(topic, job, 'list', nowMs);
  const { batch } = batchOf(job, nowMs, nowMs);
  checkBatch({ topic, partition: topic.partitions[0]! }, batch, options);
  expectMarkedValues(topic, batch);
}

/** A record with options is a list of one job, which counts as appended even if its name is taken. */
export function batchOf(
  { record, options }: NewJob,
  dueMs: number,
  nowMs: number,
): Pick<AppendRequest, 'batch' | 'isJobList'> {
  const isJobList = Object.keys(options).length > 0;
  const own = record.headers ?? [];
  const ofJob = isJobList ? [enqueueHeaderOf(options)] : [];
  const hasRoom = own.length + ofJob.length < RECORD_HEADERS_MAX;
  const headers = [...own, ...(hasRoom ? [{ key: DUE_HEADER, value: Buffer.from(String(dueMs)) }] : []), ...ofJob];
  return { batch: encodeRecordBatch([{ ...record, headers }], { nowMs, crc32c }), isJobList };
}

/** Whether a caller has one of these permissions on the topic, or on the stream of the record. */
export function isRecordCovered(
  rights: Rights,
  wanted: readonly TopicRight[],
  { topic, record }: { readonly topic: string; readonly record: ScheduleTemplate },
): boolean {
  const covers = (right: TopicRight): boolean =>
    record.key === undefined ? isCovered(rights[right], topic) : isStreamCovered(rights[right], topic, record.key);
  return rights.admin === true || wanted.some(covers);
}
