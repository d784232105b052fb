/**
 * POST /v1/topics/{t}/jobs. The body is one record, in the forms that the route of records accepts, with its options in
 * the query. Or it is a JSON list of jobs, each with its own options.
 */
import { parseJson } from '../../base/json.ts';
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
  type AppendTarget,
  appendBatch,
  checkRecord,
  encode,
  failInRequest,
  partitioner,
  partitionParameter,
  recordsIn,
} from './append.ts';
import { expectUtf8Names, type HttpRequest } from './exchange.ts';
import { expectNoVersion } from './preconditions.ts';
import { withTrace } from './trace.ts';
import { numberOf, producerOf } from './values.ts';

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
    redirect: false,
  };
  const bytes = (request.body as Buffer | undefined) ?? Buffer.alloc(0);
  const json = mediaType === 'application/json' ? parseJson(bytes) : undefined;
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
  const partition = (await partitioner(world, target))(routedRecord(record, job));
  try {
    const batch = encode(world, [record]);
    const { jobId } = await appendBatch(world, { ...target, topic: { name: target.topic }, partition, batch, job });
    return { id: jobId ?? null, isNew: true };
  } catch (error) {
    // `isNew: false` tells a producer that its sequence number is unused.
    if (!LogError.is(error) || error.details.job === undefined || error.outcome === 'unknown') throw error;
    return { id: error.details.job, isNew: false };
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
      const record = recordOfJson(withoutJobOptions(given));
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
  const partitionOf = await partitioner(world, target);
  const groups = new Map<number, ListedJob[]>();
  for (const job of jobs) {
    const partition = partitionOf(routedRecord(job.record, job.options));
    const group = groups.get(partition);
    if (group === undefined) groups.set(partition, [job]);
    else group.push(job);
  }
  if (target.producer !== undefined && groups.size > 1) {
    const what = `a producer counts the jobs of one partition, and these belong to ${groups.size}`;
    throw new LogError('INVALID', `${what}: send one list for each partition`);
  }
  const answers: EnqueuedJob[] = [];
  const sending = [...groups].map(async ([partition, group]) => {
    const batch = encodeList(world, group);
    const request = { ...target, topic: { name: target.topic }, partition, batch, isJobList: true };
    const indexes = group.map(({ index }) => index);
    const result = await appendBatch(world, request).catch((error: unknown) => failInRequest(error, indexes));
    for (const [at, { id = null, isNew }] of result.jobs!.entries()) answers[group[at]!.index] = { id, isNew };
  });
  const outcomes = await Promise.allSettled(sending);
  const failures = outcomes.flatMap((outcome): unknown[] => (outcome.status === 'rejected' ? [outcome.reason] : []));
  if (failures.length === 0) return answers;
  // A defect, or an append in doubt, must not hide behind a plain refusal.
  const error = failures.find((one) => !LogError.is(one) || one.outcome === 'unknown') ?? failures[0];
  if (!LogError.is(error) || failures.length === outcomes.length) throw error;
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
