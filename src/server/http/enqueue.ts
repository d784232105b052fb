/**
 * POST /v1/topics/{t}/jobs. The body is one record, in the forms that the route of records accepts, with its options in
 * the query. Or it is a JSON list of jobs, each with its own options.
 */

import { recordOfJson } from '../../base/record-json.ts';
import { withMoment } from '../../base/times.ts';
import {
  checkedJobOptions,
  checkNames,
  encodeRecordBatch,
  enqueueHeaderOf,
  expectNoMarker,
  type Fields,
  forJobAt,
  JOB_OPTION_NAMES,
  JOBS_PER_LIST_MAX,
  type JobOptions,
  LogError,
  type NewRecord,
  objectOf,
  routingKeyOf,
  withoutJobOptions,
} from '../../protocol/index.ts';
import {
  type AppendDependencies,
  appendBatch,
  checkRecord,
  encode,
  failInRequest,
  partitionParameter,
  recordsIn,
} from './append.ts';
import { expectRawValue } from './body-types.ts';
import { expectUtf8Names, type HttpRequest } from './exchange.ts';
import { parseBody } from './json-body.ts';
import { type AppendTarget, Placement } from './placement.ts';
import { expectNoVersion } from './preconditions.ts';
import { withTrace } from './trace.ts';
import { numberOf, placedByOf, producerOf } from './values.ts';

export interface EnqueuedJob {
  /** Null for a repeated request of a producer that is so old that its offset is not remembered. */
  readonly id: string | null;
  readonly isNew: boolean;
}

interface ListedJob {
  /** The job's position in the request. */
  readonly index: number;
  readonly record: NewRecord;
  readonly options: JobOptions;
}

export async function enqueueJobs(
  world: AppendDependencies,
  request: HttpRequest,
): Promise<EnqueuedJob | { readonly jobs: readonly EnqueuedJob[] }> {
  const { method, headers, query, params, mediaType } = request;
  expectNoVersion(method, headers);
  checkNames(query, [...JOB_OPTION_NAMES, 'partition'], 'parameter');
  expectUtf8Names(request);
  const producer = producerOf(headers);
  const target: AppendTarget = {
    topic: params.topic as string,
    partition: partitionParameter(query.partition, producer),
    producer,
    placedBy: placedByOf(headers),
    redirect: false,
  };
  const bytes = (request.body as Buffer | undefined) ?? Buffer.alloc(0);
  expectRawValue(mediaType, bytes);
  const json = mediaType === 'application/json' ? parseBody(bytes) : undefined;
  if (typeof json === 'object' && json !== null && 'jobs' in json) {
    const misplaced = JOB_OPTION_NAMES.find((name) => query[name] !== undefined);
    if (misplaced !== undefined) throw new LogError('INVALID', `in a list, ${misplaced} is a member of each job`);
    return { jobs: await enqueueList(world, target, jobsOfJson(world, json)) };
  }
  const records = json === undefined ? [{ value: bytes }] : recordsIn(json);
  if (records.length !== 1 || mediaType === 'application/x-ndjson') {
    throw new LogError('INVALID', 'a request enqueues one job, or a list: send {"jobs": [...]} for several');
  }
  return await enqueueOne(world, target, records[0]!, query);
}

async function enqueueOne(
  world: AppendDependencies,
  target: AppendTarget,
  record: NewRecord,
  query: HttpRequest['query'],
): Promise<EnqueuedJob> {
  const job = checkedJobOptions({ ...withMoment(optionsInQuery(query)), key: record.key }, world.env.clock.nowMs());
  checkRecord(world, record);
  const placement = await Placement.of(world, target);
  for (;;) {
    const placed = { partition: placement.partitionOf(routedRecord(record, job)), placedBy: placement.placedBy };
    try {
      const batch = encode(world, [record]);
      const { jobId } = await appendBatch(world, { ...target, topic: { name: target.topic }, ...placed, batch, job });
      return { id: jobId ?? null, isNew: true };
    } catch (error) {
      // `isNew: false` tells a producer that its sequence number is unused.
      const holder = LogError.is(error) && error.outcome === 'none' ? error.details.job : undefined;
      if (holder !== undefined) return { id: holder, isNew: false };
      if (!placement.isOutdatedBy(error)) throw error;
      await placement.update(error);
    }
  }
}

/** @throws LogError INVALID */
function optionsInQuery({ name, replace = 'false', backoffMs, ...query }: HttpRequest['query']): Fields {
  if (name !== undefined && typeof name !== 'string') throw new LogError('INVALID', 'a job has one name');
  if (replace !== 'true' && replace !== 'false') throw new LogError('INVALID', 'replace is true or false');
  if (backoffMs !== undefined && typeof backoffMs !== 'string') {
    throw new LogError('INVALID', 'backoffMs is given once, with commas between its delays');
  }
  const numbers = JOB_OPTION_NAMES.filter((option) => query[option] !== undefined).map((option) => {
    const text = query[option];
    const isTime =
      (option === 'afterMs' || option === 'at') && typeof text === 'string' && /^-?\d+(\.\d+)?$/.test(text);
    return [option, isTime ? Number(text) : numberOf(text, option, 0)];
  });
  const delays = backoffMs?.split(',').map((text) => numberOf(text, 'backoffMs', 0));
  return { ...Object.fromEntries(numbers), name, replace: replace === 'true', backoffMs: delays };
}

/** Checks all jobs, so that an invalid one refuses the list before anything is appended. */
function jobsOfJson(world: AppendDependencies, json: object): readonly ListedJob[] {
  const { jobs } = objectOf(json, ['jobs'], 'the body');
  if (!Array.isArray(jobs) || jobs.length > JOBS_PER_LIST_MAX) {
    throw new LogError('INVALID', `jobs must be a list of at most ${JOBS_PER_LIST_MAX} jobs`);
  }
  const nowMs = world.env.clock.nowMs();
  return jobs.map((given: unknown, index) =>
    forJobAt(index, () => {
      const record = recordOfJson(withoutJobOptions(given), Number.POSITIVE_INFINITY);
      checkRecord(world, record);
      expectNoMarker(record);
      return { index, record, options: checkedJobOptions({ ...withMoment(given as Fields), key: record.key }, nowMs) };
    }),
  );
}

async function enqueueList(
  world: AppendDependencies,
  target: AppendTarget,
  jobs: readonly ListedJob[],
): Promise<readonly EnqueuedJob[]> {
  const placement = await Placement.of(world, target);
  const answers: EnqueuedJob[] = [];
  const failures: unknown[] = [];
  const sendGroup = async (partition: number, group: readonly ListedJob[]): Promise<void> => {
    const batch = encodeList(world, group);
    const { placedBy } = placement;
    const request = { ...target, topic: { name: target.topic }, partition, placedBy, batch, isJobList: true };
    const indexes = group.map(({ index }) => index);
    try {
      const result = await appendBatch(world, request);
      for (const [at, { id = null, isNew }] of result.jobs!.entries()) answers[indexes[at]!] = { id, isNew };
    } catch (error) {
      if (!placement.isOutdatedBy(error)) failInRequest(error, indexes);
      await placement.update(error);
      await send(group);
    }
  };
  const send = async (some: readonly ListedJob[]): Promise<void> => {
    const groups = Map.groupBy(some, ({ record, options }) => placement.partitionOf(routedRecord(record, options)));
    if (target.producer !== undefined && groups.size > 1) {
      const what = `a producer counts the jobs of one partition, and these belong to ${groups.size}`;
      throw new LogError('INVALID', `${what}: send one list for each partition`);
    }
    const outcomes = await Promise.allSettled(Array.from(groups, ([partition, group]) => sendGroup(partition, group)));
    for (const outcome of outcomes) if (outcome.status === 'rejected') failures.push(outcome.reason);
  };
  await send(jobs);
  if (failures.length === 0) return answers;
  // A defect, or an append in doubt, must not hide behind a plain refusal.
  const error = failures.find((one) => !LogError.is(one) || one.outcome === 'unknown') ?? failures[0];
  if (!LogError.is(error) || answers.length === 0) throw error;
  throw new LogError(error.code, error.message, { outcome: 'unknown', details: error.details, cause: error });
}

/** Returns the record with the key that selects its partition. */
function routedRecord(record: NewRecord, options: JobOptions): NewRecord {
  return { ...record, key: routingKeyOf({ ...options, key: record.key }) };
}

/** The header with the options comes last, after that of the trace. */
function encodeList(world: AppendDependencies, jobs: readonly ListedJob[]): Uint8Array {
  const records = withTrace(
    world,
    jobs.map(({ record }) => record),
  ).map((record, at) => ({ ...record, headers: [...(record.headers ?? []), enqueueHeaderOf(jobs[at]!.options)] }));
  return encodeRecordBatch(records, { nowMs: world.env.clock.nowMs(), crc32c: world.crc32c, isStored: true });
}
