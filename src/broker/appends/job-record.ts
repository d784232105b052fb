/** Turns a record and its options into the record of a job, for enqueue(), outboxes and transactions. */
import { parseJson } from '../../base/json.ts';
import type { CatalogTopic } from '../../machines/index.ts';
import { crc32c } from '../../partition/index.ts';
import {
  checkedJobOptions,
  DEAD_LETTER_HEADER,
  type DecodedRecord,
  ENQUEUE_HEADER,
  expectNoMarker,
  JOB_OPTION_NAMES,
  type JobOptions,
  LogError,
  type NewRecord,
  OPTIONS_HEADER,
  objectOf,
  optionsHeaderOf,
  optionsIn,
  producerHeaders,
} from '../../protocol/index.ts';
import { expectWriter } from '../copies/mirrored-topic.ts';
import type { Context } from '../feature.ts';
import { withoutEffect } from '../reads/without-effect.ts';
import { expectNoArchive } from '../topics/archive-checks.ts';

export interface NewJob {
  readonly record: NewRecord;
  readonly options: JobOptions;
}

/** Who asks for a job: enqueue() of one job or of a list, or an outbox. */
export type JobOrigin = 'job' | 'list' | 'outbox';

/** The header that a job needs: none, or OPTIONS_HEADER. */
export type JobForm = 'plain' | 'options';

/** The options must come from checkedJobOptions(), which leaves out those that have no effect. */
export function formOf({ options }: NewJob): JobForm {
  return Object.keys(options).length === 0 ? 'plain' : 'options';
}

/** Flags the topic if any of these jobs has options. */
export async function allowForms(
  { topics, routes }: Context,
  topic: CatalogTopic,
  forms: readonly JobForm[],
): Promise<void> {
  if (forms.includes('options') && topic.hasJobOptions !== true) {
    expectWriter(topic);
    await withoutEffect(topics.change({ kind: 'use-job-options', name: topic.name }));
    // The topic may have been deleted or archived.
    expectNoArchive(routes.topic({ id: topic.id }), 'jobs with options');
  }
}

/** @throws LogError INVALID */
export function jobRecord(topic: CatalogTopic, job: NewJob, origin: JobOrigin, nowMs: number): NewRecord {
  const { record, options } = job;
  const headers = producerHeaders(record.headers ?? []);
  expectNoMarker(record);
  if (formOf(job) === 'plain') return { ...record, headers };
  if (topic.compaction !== undefined) {
    const what = `Topic "${topic.name}" is compacted, so it has no queues, and its records take no job options.`;
    throw new LogError('INVALID', what, { details: { topic: topic.name } });
  }
  expectNoArchive(topic, 'jobs with options');
  const { name, keepNameMs = 0, afterMs, at = 0, priority = 0, maxDeliveries, backoffMs } = options;
  const askedMs = Math.ceil(nowMs);
  const dueMs = afterMs === undefined ? at : askedMs + afterMs;
  const named = name !== undefined && {
    name,
    isChecked: origin !== 'outbox' || undefined,
    askedMs,
  };
  const replace = options.replace ?? false;
  const stored = { keepNameMs, replace, dueMs, priority, maxDeliveries, backoffMs, ...named };
  return { ...record, headers: [...headers, optionsHeaderOf(stored, topic.name, record.value, crc32c)] };
}

/** Separates a record from the options in its last header. @throws LogError INVALID */
export function listedJob(record: DecodedRecord, nowMs: number): NewJob {
  const last = record.headers.at(-1);
  if (last?.key !== ENQUEUE_HEADER) {
    throw new LogError('INVALID', `The last header of each job in a list is ${ENQUEUE_HEADER}.`);
  }
  const given = objectOf(
    parseJson(last.value, `the header ${ENQUEUE_HEADER}`),
    JOB_OPTION_NAMES,
    `the header ${ENQUEUE_HEADER}`,
  );
  const options = checkedJobOptions({ key: record.key, ...given }, nowMs);
  return { record: { ...record, headers: record.headers.slice(0, -1) }, options };
}

/** @throws LogError INVALID for a copy of the record or dead letter of one of the topic's named jobs. */
export function expectNoCopiedName(topic: CatalogTopic, record: NewRecord): void {
  // A node stores the time of each named job that it accepts.
  const { name, askedMs = 0 } = optionsIn(record, topic.name, crc32c) ?? {};
  if (name === undefined || (askedMs === 0 && !record.headers?.some(({ key }) => key === DEAD_LETTER_HEADER))) return;
  const what = `The record is a copy of the job named ${JSON.stringify(name)} in topic "${topic.name}"`;
  const advice = `Redrive or enqueue the job, or append the record without the header \`${OPTIONS_HEADER}\`.`;
  throw new LogError('INVALID', `${what}, so it might never run. ${advice}`, { details: { topic: topic.name } });
}
