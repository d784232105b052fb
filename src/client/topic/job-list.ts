/**
 * The jobs of one enqueue() call. All are checked and encoded before anything is sent. Each partition then gets its
 * jobs as one batch of an idempotent producer, so it takes all of them or none, and a retry adds nothing.
 *
 * A batch is sent to another partition only after a refusal whose outcome is `none`. A list is never split within a
 * partition, because that would end its atomicity: one that is too long is refused.
 */
import {
  BATCH_BYTES_MAX,
  encodeRecordBatch,
  enqueueHeaderOf,
  isBytes,
  JOBS_PER_LIST_MAX,
  type JobOptions,
  LogError,
  RECORD_HEADERS_MAX,
  routingKeyOf,
  type TopicInfo,
} from '../../protocol/index.ts';
import { isOutdatedCount } from '../../protocol/refusals.ts';
import { asLogError } from '../connection/requests.ts';
import type { PartitionRef } from '../connection/topic-directory.ts';
import type { MergeKind } from '../producer/merging.ts';
import type { OneShotAppends } from '../producer/one-shot.ts';
import type { SenderHost } from '../producer/partition-sender.ts';
import type { Encoder } from '../records/codec.ts';
import {
  checkRecordBytes,
  chosenPartition,
  encodeBatch,
  encodeInto,
  newScratch,
  ownedCopy,
  type RecordScratch,
  typeNameOf,
} from '../records/record.ts';
import { expectMarked } from '../records/unmarked.ts';
import { type Enqueued, type EnqueueOptions, jobOptionsOf, type NewJob } from './enqueue.ts';

/** The error of a list of which some partitions have taken their jobs. Its code is that of the first failure. */
export class PartlyEnqueued extends LogError {
  /** The result of each job of the list, or undefined if its partition has failed. */
  readonly enqueued: readonly (Enqueued | undefined)[];

  constructor(cause: LogError, enqueued: readonly (Enqueued | undefined)[]) {
    const count = enqueued.filter((one) => one !== undefined).length;
    const what = `Only ${count} of ${enqueued.length} jobs are known to be enqueued. ${cause.message}`;
    super(cause.code, what, { outcome: 'unknown', details: cause.details, cause });
    this.enqueued = enqueued;
  }
}

/** An explicit partition, the bytes that select one, or undefined for any. */
type Target = number | Uint8Array | undefined;

export interface Router {
  lookup(): Promise<TopicInfo>;
  refresh(): Promise<TopicInfo>;
  /** See TopicDirectory. */
  refreshCount(topic: TopicInfo, refusal: LogError): Promise<TopicInfo>;
  /** The partitions that a job may go to, the best one first. @throws LogError PARTITION_NOT_FOUND */
  refsOf(topic: TopicInfo, target: Target): readonly PartitionRef[];
}

interface ListHost extends SenderHost {
  readonly oneShots: OneShotAppends;
}

export interface JobRecord {
  readonly record: RecordScratch;
  readonly options: JobOptions;
}

interface EncodedJob extends JobRecord {
  readonly index: number;
  readonly target: Target;
}

/** The jobs of one partition. */
interface Part {
  readonly refs: readonly PartitionRef[];
  readonly jobs: EncodedJob[];
}

export class JobList<V, K> {
  readonly #host: ListHost;
  readonly #isList: boolean;
  readonly #signal: AbortSignal | undefined;
  readonly #jobs: readonly EncodedJob[];
  readonly #results: (Enqueued | undefined)[];

  /** Encodes the jobs at once, because the caller may reuse its buffers. @throws LogError INVALID, TOO_LARGE */
  constructor(
    host: ListHost,
    given: NewJob<V, K> | readonly NewJob<V, K>[],
    codec: Encoder<V, K>,
    common: EnqueueOptions,
  ) {
    this.#host = host;
    this.#isList = Array.isArray(given);
    this.#signal = common.signal;
    const list = (this.#isList ? given : [given]) as readonly NewJob<V, K>[];
    if (list.length > JOBS_PER_LIST_MAX) {
      const what = `enqueue() takes at most ${JOBS_PER_LIST_MAX} jobs, not ${list.length}. Split the list.`;
      throw new LogError('TOO_LARGE', what);
    }
    // Unlike map(), this visits the holes of a sparse array.
    this.#jobs = Array.from(list, (job, index) => this.#about(index, () => encodeJob(host, job, index, codec, common)));
    this.#results = this.#jobs.map(() => undefined);
  }

  /** @throws PartlyEnqueued, or the LogError of a call that has no result. */
  async send(router: Router): Promise<Enqueued[]> {
    if (this.#jobs.length === 0) return [];
    for (const { record, index } of this.#jobs) {
      if (record.checked === undefined) continue;
      await record.checked.catch((error: LogError) => Promise.reject(this.#naming(index, error)));
    }
    const topic = await router.lookup();
    for (const { record, index } of this.#jobs) this.#about(index, () => expectMarked(topic, [record]));
    let failures = await this.#sendUnanswered(router, topic, this.#jobs);
    if (failures.length > 0 && failures.every(mayBeStale)) {
      // If the metadata cannot be refreshed, the refusal is the better error.
      const current = await router.refresh().catch(() => topic);
      if (hasOtherLayout(current, topic)) failures = await this.#sendUnanswered(router, current, this.#jobs);
    }
    const failure = failures.find(({ outcome }) => outcome === 'unknown') ?? failures[0];
    if (failure === undefined) return this.#results as Enqueued[];
    throw this.#results.some((one) => one !== undefined) ? new PartlyEnqueued(failure, this.#results) : failure;
  }

  /** Sends the jobs that have no result yet, and returns the failures of their partitions. */
  async #sendUnanswered(router: Router, topic: TopicInfo, jobs: readonly EncodedJob[]): Promise<readonly LogError[]> {
    let parts: readonly Part[];
    let sends: readonly (() => Promise<void>)[];
    try {
      parts = this.#partsOf(router, topic, jobs);
      sends = parts.map((part) => this.#prepare(topic, part));
    } catch (error) {
      return [asLogError(error)];
    }
    const ends = await Promise.allSettled(sends.map((send) => send()));
    const errors = ends.map((end) => (end.status === 'rejected' ? asLogError(end.reason) : undefined));
    const failures = errors.flatMap((error) => (error === undefined || isOutdatedCount(error) ? [] : error));
    const refusal = errors.find(isOutdatedCount);
    if (refusal === undefined) return failures;
    const refused = parts.flatMap((part, at) => (isOutdatedCount(errors[at]) ? part.jobs : []));
    refused.sort((a, b) => a.index - b.index);
    const later = await router.refreshCount(topic, refusal).then(
      (current) => this.#sendUnanswered(router, current, refused),
      (error: unknown) => [asLogError(error)],
    );
    return [...failures, ...later];
  }

  #partsOf(router: Router, topic: TopicInfo, jobs: readonly EncodedJob[]): readonly Part[] {
    const parts = new Map<number, Part>();
    let anywhere: readonly PartitionRef[] | undefined;
    for (const job of jobs) {
      if (this.#results[job.index] !== undefined) continue;
      const own = (): readonly PartitionRef[] => this.#about(job.index, () => router.refsOf(topic, job.target));
      if (job.target === undefined) anywhere ??= own();
      const refs = job.target === undefined ? anywhere! : own();
      const { partition } = refs[0]!;
      const part = parts.get(partition) ?? { refs, jobs: [] };
      part.jobs.push(job);
      // A batch may move to another partition only if none of its jobs belongs to this one.
      parts.set(partition, refs.length < part.refs.length ? { refs, jobs: part.jobs } : part);
    }
    return [...parts.values()];
  }

  /** Encodes the batch of a partition, and returns the function that sends it. */
  #prepare(topic: TopicInfo, { refs, jobs }: Part): () => Promise<void> {
    const { oneShots, pool } = this.#host;
    const signal = this.#signal;
    const limitBytes = pool.limits?.recordBytesMax ?? Number.POSITIVE_INFINITY;
    for (const { record, index } of jobs) this.#about(index, () => checkRecordBytes(record, limitBytes));
    const { record, options } = jobs[0]!;
    // The header of a list counts toward the limits of a record, so a single job avoids it if the field `job` suffices.
    const isJobList = this.#isList || Object.keys(options).some((name) => name !== 'afterMs');
    const batch = isJobList ? this.#batchOf(jobs) : encodeBatch([record], this.#host);
    const jobKind = this.#isList ? undefined : mergeKindOf(topic, jobs[0]!);
    const placedBy = jobs.some(({ target }) => isBytes(target)) ? topic.partitions.length : undefined;
    const how = isJobList ? { signal, jobKind, placedBy, isJobList } : { signal, jobKind, placedBy, job: options };
    return async () => {
      const ack = await oneShots.append(refs, batch, jobs.length, how).catch((error: LogError) => {
        const refused = jobs[Number.parseInt(error.details.records ?? '', 10)];
        throw refused === undefined ? error : this.#naming(refused.index, error);
      });
      const answers = ack.jobs ?? [{ id: ack.jobId, isNew: true }];
      for (const [at, { index }] of jobs.entries()) {
        const { id, isNew = true } = answers[at] ?? {};
        if (id !== undefined) this.#results[index] = { id, isNew };
      }
      if (jobs.every(({ index }) => this.#results[index] !== undefined)) return;
      throw new LogError('INTERNAL', 'The job was enqueued, but its id is no longer known.', { outcome: 'unknown' });
    };
  }

  #batchOf(jobs: readonly EncodedJob[]): Uint8Array {
    try {
      return encodeJobList(this.#host, jobs);
    } catch (error) {
      for (const job of jobs) this.#about(job.index, () => encodeJobList(this.#host, [job]));
      throw error;
    }
  }

  #about<T>(index: number, work: () => T): T {
    try {
      return work();
    } catch (error) {
      throw LogError.is(error) ? this.#naming(index, error) : error;
    }
  }

  /** Adds to an error which job of the list has caused it. */
  #naming(index: number, error: LogError): LogError {
    if (!this.#isList) return error;
    const details = { ...error.details, records: String(index) };
    const { code, message, outcome } = error;
    return new LogError(code, `Job ${index} of the list: ${message}`, { outcome, details, cause: error.cause });
  }
}

function encodeJob<V, K>(
  host: SenderHost,
  job: NewJob<V, K>,
  index: number,
  codec: Encoder<V, K>,
  common: EnqueueOptions,
): EncodedJob {
  if (typeof job !== 'object' || job === null || Array.isArray(job)) {
    throw new LogError('INVALID', `A job is an object such as { name, value }, not ${typeNameOf(job)}.`);
  }
  const { name, keepNameMs, replace, afterMs, at, priority, maxDeliveries, backoffMs, ...content } = job;
  const scratch = newScratch();
  encodeInto(scratch, content, codec, host);
  const record = ownedCopy(scratch);
  const options = jobOptionsOf(job, record.key, host.platform.clock.nowMs(), common);
  return { index, record, options, target: chosenPartition(content) ?? routingKeyOf({ key: record.key, name }) };
}

/** If the metadata is outdated, the node refuses the jobs that it cannot take together. */
function mergeKindOf(topic: TopicInfo, { record, options }: JobRecord): MergeKind | undefined {
  // See OneShotOptions.isForStream.
  if (topic.streams === true && record.key !== undefined) return undefined;
  return Object.keys(options).length === 0 ? 'plain-jobs' : 'job-options';
}

/**
 * The batch of an append with `isJobList`. Traces are left out if they would exceed a limit.
 * @throws LogError INVALID, TOO_LARGE
 */
export function encodeJobList({ platform, pool }: SenderHost, jobs: readonly JobRecord[]): Uint8Array {
  const encode = (hasTraces: boolean): Uint8Array => {
    const records = jobs.map(({ record, options }) => {
      const { headers, ownHeaders } = record;
      const kept = hasTraces && headers.length < RECORD_HEADERS_MAX ? headers : headers.slice(0, ownHeaders);
      return { ...record, headers: [...kept, enqueueHeaderOf(options)] };
    });
    return encodeRecordBatch(records, { nowMs: platform.clock.nowMs(), crc32c: platform.crc32c });
  };
  const limitBytes = pool.limits?.batchBytesMax ?? BATCH_BYTES_MAX;
  const traced = encode(true);
  const batch = traced.length <= limitBytes ? traced : encode(false);
  if (batch.length <= limitBytes) return batch;
  const what = `The jobs for one partition take ${batch.length} bytes; the limit is ${limitBytes}.`;
  throw new LogError('TOO_LARGE', what, { details: { limitBytes, actualBytes: batch.length } });
}

/** Whether nothing was stored, and outdated metadata of the topic may be the reason. */
function mayBeStale({ code, outcome }: LogError): boolean {
  return outcome === 'none' && ['TOPIC_NOT_FOUND', 'PARTITION_NOT_FOUND', 'INVALID'].includes(code);
}

function hasOtherLayout(a: TopicInfo, b: TopicInfo): boolean {
  return a.id !== b.id || a.partitions.length !== b.partitions.length;
}
