/** Reads the records of jobs on any node, and converts them to the text that operators see. */

import { withDeadline } from '../../../base/waits.ts';
import type { Caller, ReadRequest, ReadResult } from '../../../broker/api.ts';
import { recordsOf } from '../../../broker/reads/stored-records.ts';
import type { CatalogTopic } from '../../../machines/index.ts';
import {
  type DecodedRecord,
  firstChars,
  type JobInfo,
  type JobRecord,
  type KeyedRecord,
  LogError,
  visitKeys,
} from '../../../protocol/index.ts';
import type { InspectedJob, PartitionJob } from '../calls.ts';
import type { QueueContext } from '../context.ts';
import { type JobRef, recordIn } from '../dead-letters/index.ts';
import { withoutCause } from '../history/entries.ts';
import { storedOptionsOf } from '../stored-options.ts';
import { readCarried } from './carried-jobs.ts';
import { jobIdAt } from './job-ids.ts';

const VALUE_BYTES_MAX = 64 * 1024;
/** Limit for the key of a record, and for the name and the value of each header. */
const FIELD_BYTES_MAX = 1_024;
const LISTED_KEY_CHARS_MAX = 200;
/** How long a list may spend reading keys. A list must not fail or stall because records are unreadable. */
const KEYS_MS = 1_000;
/** Time limit of one read that the caller can do without. The caller still gets its result before it times out. */
const OPTIONAL_READ_MS = 4_000;
const KEYS_READ_BYTES = 16 * 1024;

const CALLER: Omit<Caller, 'inflightBytes'> = { name: 'jobs', address: '', protocol: 'in-process' };

type Read = Pick<ReadRequest, 'topic' | 'partition' | 'start' | 'bytesMax'> & Partial<ReadRequest>;

/** The read is linearizable unless the request has another level. */
export function readLog({ fetch }: Pick<QueueContext, 'fetch'>, request: Read): Promise<ReadResult> {
  return fetch.read({ waitMs: 0, level: 'linearizable', ...request }, { ...CALLER, inflightBytes: 0 });
}

/** Limits the time of an optional read. @throws LogError TIMEOUT */
export function inTime<T>({ env }: Pick<QueueContext, 'env'>, reading: Promise<T>): Promise<T> {
  return withDeadline(env.timers, OPTIONAL_READ_MS, reading, () => new LogError('TIMEOUT'));
}

/** Visits the records of a batch. A malformed batch has none after the fault, and its jobs get no record either. */
export function visitRecords(batch: Uint8Array, visit: (record: KeyedRecord) => void): void {
  try {
    visitKeys(batch, visit);
  } catch (error) {
    if (!LogError.is(error)) throw error;
  }
}

/** A job as lists show it. */
export function summaryOf(job: InspectedJob): InspectedJob {
  const { waitsFor: _waitsFor, progress: _progress, result: _result, resultOmitted: _omitted, ...rest } = job;
  const { priority: _priority, ...summary } = withoutCause(rest);
  return summary;
}

type Placed<Job> = Omit<Job, 'copy'> & Pick<JobInfo, 'job' | 'partition' | 'deadLetter'>;

/** Adds the fields that come from the catalog to a job as its leader describes it. */
export function placedJob<Job extends Pick<PartitionJob, 'offset' | 'copy'>>(
  { host }: Pick<QueueContext, 'host'>,
  topic: CatalogTopic,
  partition: number,
  given: Job,
): Placed<Job> {
  const { copy } = given;
  const letters = copy && host.catalog.topicOfGroup(copy.group)?.partitions;
  const letterPartition = letters?.find((other) => other.groupId === copy?.group)?.partition;
  const deadLetter = letterPartition === undefined ? undefined : { partition: letterPartition, offset: copy!.offset };
  // A list places a thousand jobs, for which a rest and a spread would take several times as long.
  const job: Record<string, unknown> = { job: jobIdAt(topic, partition, given.offset), partition };
  for (const name in given) if (name !== 'copy') job[name] = given[name];
  job.deadLetter = deadLetter;
  return job as Placed<Job>;
}

/** Reads the original record out of a job's dead letter. Returns undefined if there is none. */
export async function recordInLetter(
  { deadLetters }: Pick<QueueContext, 'deadLetters'>,
  job: JobRef,
  copy: PartitionJob['copy'],
): Promise<DecodedRecord | undefined> {
  const letter = copy && (await deadLetters.readRecord(copy, job));
  return letter && recordIn(letter);
}

export interface JobOfPartition<Job = PartitionJob> {
  readonly partition: number;
  readonly job: Job;
}

type RecordFields = Pick<JobInfo, 'key' | 'isKeyUnknown' | 'createdMs' | 'name'>;

/** What every list shows of a job's record. */
export function recordFields(topic: CatalogTopic, record: DecodedRecord): RecordFields {
  const name = record.headers.length === 0 ? undefined : storedOptionsOf(topic, record)?.name;
  const fields = Object.assign(keyField(record.key), { createdMs: record.timestampMs });
  return name === undefined ? fields : Object.assign(fields, { name });
}

/** Completes the jobs of a list with their keys and timestamps. @param jobs In the order of partitions and offsets. */
export async function withKeys<Job extends InspectedJob>(
  context: QueueContext,
  topic: CatalogTopic,
  jobs: readonly JobOfPartition<Job>[],
): Promise<readonly (Placed<Job> & RecordFields)[]> {
  const keys = new Map<string, RecordFields>();
  const { env, time } = context;
  const untilMs = time.nowMs + KEYS_MS;
  const wanted = new Set(jobs.map(({ partition, job }) => `${partition}-${job.offset}`));
  /** The offset in each partition below which the leader was asked for carried jobs. */
  const askedBelow = new Map<number, number>();
  const readCarriedKeys = async (partition: number, from: number): Promise<void> => {
    const offsets = jobs
      .filter((row) => row.partition === partition && row.job.offset >= from)
      .map(({ job }) => job.offset);
    const { records, next } = await readCarried(context, topic, partition, { offsets });
    for (const record of records) keys.set(`${partition}-${record.offset}`, recordFields(topic, record));
    askedBelow.set(partition, next ?? Number.POSITIVE_INFINITY);
  };
  const readKey = async ({ partition, job }: JobOfPartition<Job>): Promise<void> => {
    const start = { kind: 'offset', offset: job.offset } as const;
    // Records never change, so any replica will do. One that lags waits for the record.
    const how = { bytesMax: KEYS_READ_BYTES, level: 'any', waitMs: KEYS_MS } as const;
    try {
      const { batches } = await readLog(context, { topic: { id: topic.id }, partition, start, ...how });
      for (const batch of batches) {
        for (const record of recordsOf(batch)?.values() ?? []) {
          const position = `${partition}-${record.offset}`;
          if (wanted.has(position)) keys.set(position, recordFields(topic, record));
        }
      }
    } catch (error) {
      if (!LogError.is(error) || error.code !== 'TRIMMED') throw error;
    }
    if (keys.has(`${partition}-${job.offset}`)) return;
    // The record is trimmed or erased.
    if (job.offset >= (askedBelow.get(partition) ?? 0)) await readCarriedKeys(partition, job.offset);
    if (keys.has(`${partition}-${job.offset}`)) return;
    const ref = { group: topic.partitions[partition]!.groupId, offset: job.offset };
    const record = await recordInLetter(context, ref, job.copy);
    if (record !== undefined) keys.set(`${partition}-${job.offset}`, recordFields(topic, record));
  };
  for (const row of jobs) {
    if (time.nowMs > untilMs) break;
    if (keys.has(`${row.partition}-${row.job.offset}`)) continue;
    try {
      await inTime(context, readKey(row));
    } catch (error) {
      if (!LogError.is(error)) throw error;
      env.logger.debug({ err: error, topic: topic.name }, 'the key of a listed job cannot be read');
    }
  }
  return jobs.map(({ partition, job }) => ({
    ...placedJob(context, topic, partition, job),
    ...(keys.get(`${partition}-${job.offset}`) ?? { isKeyUnknown: true as const }),
  }));
}

/** The key as lists show it. */
export function keyField(key: Uint8Array | undefined): Pick<JobInfo, 'key'> {
  if (key === undefined) return {};
  // A character has at most four bytes.
  const text = textOf(key.subarray(0, 4 * (LISTED_KEY_CHARS_MAX + 1)));
  return { key: text.length > LISTED_KEY_CHARS_MAX ? `${firstChars(text, LISTED_KEY_CHARS_MAX)}…` : text };
}

function isUtf8(bytes: Uint8Array): boolean {
  // Decoding replaces invalid bytes.
  return Buffer.from(Buffer.from(bytes).toString()).equals(bytes);
}

export function textOf(bytes: Uint8Array, encoding: JobRecord['encoding'] = 'utf8'): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString(encoding);
}

/** Like jobRecordOf(), but nothing is cut. Bytes that are not valid in `encoding` make it base64. */
export function wholeRecordOf(given: DecodedRecord, encoding: JobRecord['encoding'] = 'utf8'): JobRecord {
  const { key, value, headers, timestampMs } = given;
  let isLossless = true;
  const whole = (bytes: Uint8Array): string => {
    const text = textOf(bytes, encoding);
    isLossless &&= !text.includes('\uFFFD') || isUtf8(bytes);
    return text;
  };
  const record: JobRecord = {
    encoding,
    key: key && whole(key),
    value: whole(value),
    headers: headers.map((header) => ({ key: header.key, value: whole(header.value) })),
    valueBytes: value.length,
    timestampMs,
  };
  return isLossless ? record : wholeRecordOf(given, 'base64');
}

export function jobRecordOf({ key, value, headers, timestampMs }: DecodedRecord): JobRecord {
  const fields = [key, value, ...headers.map((header) => header.value)];
  const encoding = fields.every((bytes) => bytes === undefined || isUtf8(bytes)) ? 'utf8' : 'base64';
  let isCut = false;
  const cut = (bytes: Uint8Array, max: number, as: JobRecord['encoding'] = encoding): string => {
    isCut ||= bytes.length > max;
    let end = Math.min(bytes.length, max);
    // A cut must not split a character, whose later bytes have the form 10xxxxxx.
    while (as === 'utf8' && end < bytes.length && bytes[end]! >> 6 === 0b10) end -= 1;
    return Buffer.from(bytes.subarray(0, end)).toString(as);
  };
  const texts = {
    key: key && cut(key, FIELD_BYTES_MAX),
    value: cut(value, VALUE_BYTES_MAX),
    headers: headers.map((header) => ({
      key: cut(Buffer.from(header.key), FIELD_BYTES_MAX, 'utf8'),
      value: cut(header.value, FIELD_BYTES_MAX),
    })),
  };
  return { encoding, ...texts, valueBytes: value.length, timestampMs, ...(isCut ? { isCut } : {}) };
}
