/**
 * POST /v1/topics/{t}/queues/{q}/take: work for programs without the client library. One request settles jobs, keeps
 * those that the worker still has, and takes new ones, round robin from all partitions unless one is named.
 *
 * An answer may be lost: settling twice is the same as once, and jobs that a worker does not name are sent to it again.
 */

import type { BrokerApi, ReadScheduler } from '../../api/index.ts';
import type { Env, Timers } from '../../base/env.ts';
import { captureError, ERROR_BYTES_MAX, shortReason, summarizeError } from '../../base/error-info.ts';
import { parseExactJson } from '../../base/json.ts';
import { endOfTick, orAfter } from '../../base/waits.ts';
import {
  checkedPriority,
  encodeOutput,
  encodeProgress,
  eventIdOf,
  FIELD_CHECKS,
  type Fields,
  integerOf,
  isForQueue,
  isOmission,
  type JobRange,
  type JobReport,
  type JobSettlement,
  type JobSource,
  jobIdOf,
  LogError,
  objectOf,
  optionsIn,
  producerHeaders,
  READ_BYTES_MAX,
  REASON_CHARS_MAX,
  RESULT_BYTES_MAX,
  RESULT_OMISSIONS,
  recordsOfJobs,
  releasedOptionsIn,
  WAIT_MS_MAX,
  WORKER_JOBS_MAX,
} from '../../protocol/index.ts';
import { type ReadDependencies, type ShownRecord, shownRecord } from './read.ts';
import type { TakeLatencies } from './take-latencies.ts';
import { idOf } from './values.ts';

/** Maximum number of partitions in one request. */
const PARTITIONS_MAX = 64;
/** A partition that takes longer counts as leaderless, unless it is known to be slow. The others do not wait for it. */
const PARTITION_MS = 1_000;
/** The fraction of a short lease that a fast partition may take, so that the other leases stay renewed. */
const PARTITION_LEASE_FRACTION = 1 / 10;
/** The most time that slow partitions may share under a long lease. Workers would give up a longer request. */
const SLOW_PARTITIONS_MS_MAX = 4_000;
/** The fraction of a lease that a request may wait. A worker that waits longer could lose its jobs. */
const LEASE_FRACTION = 1 / 3;
/** The errors of one request share this many bytes, so that it can be forwarded to a leader. */
const ERRORS_BYTES_MAX = 2 * 1024 * 1024;
/** How many errors are cut to their share in one event-loop tick. Each can take half a millisecond. */
const ERRORS_PER_TICK = 20;

export interface TakeDependencies {
  readonly broker: BrokerApi;
  readonly env: Env;
  readonly turns: ReadScheduler;
  readonly latencies: TakeLatencies;
  readonly onRead: ReadDependencies['onRead'];
}

interface JobRef {
  readonly partition: number;
  readonly offset: number;
  readonly grant: number;
}

type ReportedJob = JobRef & JobReport;

interface Settlement extends ReportedJob {
  readonly how: JobSettlement['how'];
  readonly delayMs?: number | undefined;
  readonly reason?: string | undefined;
  readonly error?: string | undefined;
  readonly isSurplus?: boolean | undefined;
  readonly isStrict?: boolean | undefined;
  readonly isResultWithheld?: boolean | undefined;
  readonly priority?: number | undefined;
}

interface TakeFields {
  readonly worker: string;
  readonly workerName: string;
  /** The topic that the worker's jobs came from. A recreated topic reuses their offsets and grants. */
  readonly topicId: number | undefined;
  readonly partition: number | undefined;
  readonly held: readonly ReportedJob[];
  readonly settle: readonly Settlement[];
  /** The jobs whose handlers do not end. They may be lost. */
  readonly stuck: readonly JobRef[];
  readonly max: number;
  readonly waitMs: number;
  /** The worker repeats its settlements for unavailable partitions, so these need not fail the request. */
  readonly partial: boolean;
  /** The worker lists or settles every job that it has started, so any other may be sent again. */
  readonly mayResend: boolean;
  /** Increases with each request of the worker, so that the leader recognizes one that was overtaken. */
  readonly sequence: number | undefined;
}

interface TakenJob extends JobRef {
  readonly deliveries: number;
  readonly stalled?: true;
  readonly isLastAttempt: boolean;
}

type ShownJob = TakenJob & ShownRecord & { readonly id: string; readonly eventId: string; readonly name?: string };

/** @returns JSON. */
export async function takeJobs(
  dependencies: TakeDependencies,
  { topic, queue, showsNulls = false }: Pick<QueueNames, 'topic' | 'queue'> & Partial<Pick<QueueNames, 'showsNulls'>>,
  body: unknown,
  signal: AbortSignal,
): Promise<string> {
  const { broker, env, turns, onRead } = dependencies;
  const fields = await fieldsOf(body, env.timers);
  const { partition, waitMs } = fields;
  const { clusterId, id: topicId, partitions: count, queues } = await broker.findTopic(topic, fields.topicId);
  const all = partition === undefined ? Array.from({ length: count }, (_, at) => at) : [partition];
  if (all.length > PARTITIONS_MAX) {
    throw new LogError(
      'INVALID',
      `topic "${topic}" has ${count} partitions, and a request ${PARTITIONS_MAX}: name one`,
    );
  }
  // Each request starts at a random partition, so that all are served while there is work everywhere.
  const first = Math.floor(env.random.next() * all.length);
  const names = { clusterId, topic, topicId, queue, showsNulls };
  const holdMs = queues?.find(({ name }) => name === queue)?.holdMs ?? Number.POSITIVE_INFINITY;
  const taking = new Taking(dependencies, names, fields, [...all.slice(first), ...all.slice(0, first)], holdMs);
  await taking.settle();
  await taking.take();
  // After an abort the worker may be gone, and jobs taken for it would be stuck until their lease expires.
  if (taking.isEmpty && waitMs > 0 && !signal.aborted) {
    await taking.wait(waitMs, signal);
    if (!signal.aborted) await taking.take();
  }
  onRead(taking);
  return await turns.run(undefined, () => taking.answer());
}

interface QueueNames {
  readonly topic: string;
  readonly showsNulls: boolean;
  readonly clusterId: string;
  readonly topicId: number;
  readonly queue: string;
}

class Taking {
  readonly #broker: BrokerApi;
  readonly #env: Env;
  readonly #names: QueueNames;
  readonly #worker: Pick<TakeFields, 'worker' | 'workerName' | 'mayResend' | 'sequence'>;
  readonly #partitions: readonly number[];
  /** Time limit of one call to a partition that is not known to be slow. */
  readonly #partitionMs: number;
  /** The time until which a slow partition may take longer than `PARTITION_MS`. */
  readonly #slowDeadlineMs: number;
  readonly #latencies: TakeLatencies;
  readonly #mayWait: boolean;
  /** Time spent on asking partitions in turn. It is counted, and so limited, only with `resend`. */
  #scanMs = 0;
  readonly #max: number;
  readonly #isPartial: boolean;
  /**
   * All jobs that the worker has in flight. A lost job stays listed, because the worker runs it until it gets the
   * response, and the leader frees the key of a removed job that is no longer listed.
   */
  readonly #held: Map<string, ReportedJob>;
  #unsettled: Settlement[];
  readonly #stuck: readonly JobRef[];
  /**
   * Partitions that have not confirmed their settlements and renewals. They get no further call, because it would not
   * list the settled jobs, and the leader would send those again.
   */
  readonly #unavailable = new Set<number>();
  /** Partitions that have let a call run out of time, and have not responded since. */
  readonly #silent = new Set<number>();
  readonly #taken = new Map<string, TakenJob>();
  /** The deliveries that were returned as surplus. The call that ended their long poll may still bring them again. */
  readonly #returned = new Set<string>();
  /** The lost jobs, each once, although every call to their partition reports them. */
  readonly #notHeld = new Map<string, JobRef>();
  readonly #batches: { readonly source: JobSource; readonly batch: Uint8Array }[] = [];
  #bytesLeft = READ_BYTES_MAX;
  /** The shortest lease duration of the partitions; undefined until one has answered. */
  #holdMs: number | undefined;
  #hasHistory: true | undefined;
  #failure: LogError | undefined;

  constructor(
    { broker, env, latencies }: TakeDependencies,
    names: QueueNames,
    { worker, workerName, held, settle, stuck, max, waitMs, partial, mayResend, sequence }: TakeFields,
    partitions: readonly number[],
    holdMs: number,
  ) {
    this.#broker = broker;
    this.#env = env;
    this.#names = names;
    this.#worker = { worker, workerName, mayResend, sequence };
    this.#partitions = partitions;
    const shareMs = holdMs * PARTITION_LEASE_FRACTION;
    // The jobs of a late response must be sent again, which only `resend` always allows.
    this.#partitionMs = mayResend && partitions.length > 1 ? Math.min(PARTITION_MS, shareMs) : PARTITION_MS;
    this.#slowDeadlineMs = env.clock.monotonicMs() + Math.min(shareMs, SLOW_PARTITIONS_MS_MAX);
    this.#mayWait = waitMs > 0;
    this.#latencies = latencies;
    this.#isPartial = partial && partitions.length > 1;
    this.#unsettled = [...settle];
    this.#stuck = stuck;
    const settled = new Set(settle.map(keyOf));
    this.#held = new Map(held.map((job) => [keyOf(job), job] as const).filter(([key]) => !settled.has(key)));
    this.#max = Math.min(max, WORKER_JOBS_MAX - this.#held.size);
  }

  get isEmpty(): boolean {
    return this.#taken.size === 0;
  }

  /** Settles jobs and renews the leases of the others. The first partition hands out work in the same call. */
  async settle(): Promise<void> {
    const named = new Set(
      [...this.#held.values(), ...this.#unsettled, ...this.#stuck].map(({ partition }) => partition),
    );
    const [first] = this.#partitions;
    const room = this.#max - this.#taken.size;
    // The response needs `holdMs`, also when there is nothing to keep or to take.
    if (named.size === 0 && room <= 0 && this.#holdMs === undefined) named.add(first!);
    const confirm = async (partition: number): Promise<void> => {
      this.#unavailable.add(partition);
      try {
        await this.#ask(partition, partition === first ? room : 0);
        this.#unavailable.delete(partition);
      } catch (error) {
        if (!this.#isPartial || !LogError.is(error) || !error.retriable) throw error;
        this.#failure = error;
      }
    };
    const confirmed = Promise.all([...named].filter((partition) => !this.#unavailable.has(partition)).map(confirm));
    await (this.#isPartial ? this.#waitAtMost(this.#limitOf([...named]), confirmed) : confirmed);
  }

  async take(): Promise<void> {
    if (this.#unavailable.size > 0 && this.#taken.size < this.#max) await this.#probe(this.#partitions);
    const { clock } = this.#env;
    for (const [at, partition] of this.#partitions.entries()) {
      const room = this.#max - this.#taken.size;
      if (room <= 0 || this.#bytesLeft <= 0) return;
      // A scan of many slow partitions would outlast the leases. The long poll or a later request reaches the rest.
      if (this.#scanMs > this.#partitionMs && (this.#mayWait || this.#held.size > 0)) return;
      if (!this.#isAwaited(partition)) continue;
      const startMs = clock.monotonicMs();
      await this.#tryToAsk(partition, room);
      if (this.#silent.has(partition)) await this.#probe(this.#partitions.slice(at + 1));
      else if (this.#worker.mayResend) this.#scanMs += clock.monotonicMs() - startMs;
    }
  }

  /** A failed node may have led many partitions. Probing them together takes one time limit instead of one each. */
  async #probe(partitions: readonly number[]): Promise<void> {
    const awaited = partitions.filter((partition) => this.#isAwaited(partition));
    await Promise.all(awaited.map((partition) => this.#tryToAsk(partition, 0)));
  }

  /** Waits until a partition has work. */
  async wait(waitMs: number, signal: AbortSignal): Promise<void> {
    const waiting = new Set(this.#partitions);
    // A new request ends the wait of the one before, also on another node.
    const end = (): void => {
      for (const partition of waiting) void this.#tryToAsk(partition, 0);
      waiting.clear();
    };
    signal.addEventListener('abort', end);
    const longestMs = Math.min(waitMs, Math.max(0, Math.floor((this.#holdMs ?? 0) * LEASE_FRACTION - this.#scanMs)));
    const polls = this.#partitions.map(async (partition) => {
      await this.#tryToAsk(partition, 1, longestMs);
      waiting.delete(partition);
      if (!this.isEmpty) end();
    });
    // A silent partition is polled in case it recovers, but does not delay the jobs of the others.
    const awaited = polls.filter((_, at) => this.#isAwaited(this.#partitions[at]!));
    await Promise.race([Promise.all(awaited), Promise.all(polls)]);
    end();
    signal.removeEventListener('abort', end);
    const surplus = [...this.#taken].slice(this.#max);
    for (const [key, job] of surplus) {
      this.#taken.delete(key);
      this.#held.delete(key);
      this.#returned.add(deliveryOf(job));
      this.#unsettled.push({ ...job, how: 'return', isSurplus: true });
    }
    await this.settle();
  }

  get batches(): readonly Uint8Array[] {
    return this.#batches.map(({ batch }) => batch);
  }

  async answer(): Promise<string> {
    if (this.#holdMs === undefined) throw this.#failure ?? new LogError('NO_LEADER');
    const { clusterId, topic, topicId, showsNulls } = this.#names;
    const jobs: ShownJob[] = [];
    for (const { source, batch } of this.#batches) {
      const { partition } = source;
      const { records, problem } = recordsOfJobs(batch);
      for (const record of records) {
        const key = keyOf({ partition, offset: record.offset });
        const job = this.#taken.get(key);
        // A job that was sent again while it was on its way comes twice.
        if (!this.#taken.delete(key) || job === undefined) continue;
        if (problem === undefined && isForQueue(record, this.#names.queue)) {
          const ids = { id: jobIdOf(record, source), eventId: eventIdOf(record, source, clusterId) };
          const shown = shownRecord({ ...record, headers: producerHeaders(record.headers) }, undefined, showsNulls);
          const name = (optionsIn(record, topic) ?? releasedOptionsIn(record))?.name;
          jobs.push({ ...ids, ...job, ...shown, ...(name !== undefined && { name }) });
          continue;
        }
        this.#held.delete(key);
        this.#unsettled.push({
          ...job,
          ...(problem === undefined ? { how: 'ack' } : { how: 'reject', reason: problem }),
        });
      }
    }
    const [notHeld, unavailable] = [[...this.#notHeld.values()], [...this.#unavailable]];
    const answer = JSON.stringify({
      jobs,
      notHeld,
      unavailable,
      holdMs: this.#holdMs,
      topicId,
      history: this.#hasHistory,
    });
    for (const partition of new Set(this.#unsettled.map((job) => job.partition))) await this.#tryToAsk(partition, 0);
    return answer;
  }

  /** Whether the request waits for a partition. It cannot succeed before one has responded. */
  #isAwaited(partition: number): boolean {
    return !this.#silent.has(partition) || (this.#holdMs === undefined && partition === this.#partitions[0]);
  }

  /** A partition that fails does not keep the others from giving work. */
  async #tryToAsk(partition: number, max: number, waitMs = 0): Promise<void> {
    if (this.#unavailable.has(partition)) return;
    const asked = this.#ask(partition, max, waitMs).catch((error: unknown) => {
      if (!LogError.is(error)) throw error;
      this.#failure = error;
    });
    if ((await this.#waitAtMost(waitMs + this.#limitOf([partition]), asked)) === 'late') this.#silent.add(partition);
  }

  /** Time limit of concurrent calls to these partitions, beyond their long polls. */
  #limitOf(partitions: readonly number[]): number {
    const latencies = partitions.map((partition) => this.#latencies.longestMs(this.#names.topicId, partition));
    const longestMs = Math.max(PARTITION_MS, this.#slowDeadlineMs - this.#env.clock.monotonicMs());
    return Math.min(longestMs, Math.max(this.#partitionMs, 2 * Math.max(...latencies)));
  }

  #waitAtMost<T>(limitMs: number, call: Promise<T>): Promise<T | 'late'> {
    return orAfter(this.#env.timers, limitMs, call, 'late');
  }

  async #ask(partition: number, max: number, waitMs = 0): Promise<void> {
    const isHere = (job: JobRef): boolean => job.partition === partition;
    const settle = this.#unsettled
      .filter(isHere)
      .map(({ how, delayMs, reason, error, isSurplus, isStrict, priority, ...job }) => {
        return { ...rangeOf(job), how, delayMs, reason, error, isSurplus, isStrict, priority };
      });
    const reports = [...this.#held.values(), ...this.#unsettled]
      .filter((job) => isHere(job) && (job.progress ?? job.result) !== undefined)
      .map(({ offset, grant, progress, result }) => ({ offset, grant, progress, result }));
    const withholdsResults = this.#unsettled.some((job) => isHere(job) && job.isResultWithheld === true);
    this.#unsettled = this.#unsettled.filter((job) => !isHere(job));
    const stuck = this.#stuck.filter(isHere).map(rangeOf);
    const { topicId, queue } = this.#names;
    const startMs = this.#env.clock.monotonicMs();
    const { taken, notHeld, holdMs, batches, timelines, hasHistory, stalled, ...marks } = await this.#broker.take({
      topic: { id: topicId },
      partition,
      queue,
      ...this.#worker,
      settle,
      ...(reports.length > 0 && { reports }),
      ...(stuck.length > 0 && { stuck }),
      ...(withholdsResults && { withholdsResults }),
      waitMs,
      isLeaving: false,
      held: [...this.#held.values()].filter(isHere).map(rangeOf),
      recordsMax: max,
      bytesMax: Math.max(1, this.#bytesLeft),
    });
    const nowMs = this.#env.clock.monotonicMs();
    // A response that came too late for this request still extends the limit of the next.
    if (waitMs === 0) this.#latencies.record(topicId, partition, nowMs - startMs, nowMs);
    this.#silent.delete(partition);
    if (hasHistory === true) this.#hasHistory = true;
    this.#holdMs = Math.min(holdMs, this.#holdMs ?? holdMs);
    for (const job of jobsIn(partition, notHeld)) this.#notHeld.set(deliveryOf(job), job);
    const marked = new Set(jobsIn(partition, stalled ?? []).map(deliveryOf));
    // An HTTP worker stores no steps, so none restarts its count of attempts.
    const { lastAttempts = [], lastAttemptsOfStep = [] } = marks;
    const last = new Set(jobsIn(partition, [...lastAttempts, ...lastAttemptsOfStep]).map(deliveryOf));
    for (const { deliveries, ...range } of taken) {
      for (const job of jobsIn(partition, [range])) {
        if (this.#returned.has(deliveryOf(job))) continue;
        this.#held.set(keyOf(job), job);
        this.#taken.set(keyOf(job), {
          ...job,
          deliveries,
          ...(marked.has(deliveryOf(job)) && { stalled: true }),
          isLastAttempt: last.has(deliveryOf(job)),
        });
      }
    }
    for (const batch of batches) {
      this.#bytesLeft -= batch.byteLength;
      this.#batches.push({ source: { topicId, partition, timelines }, batch });
    }
  }
}

const keyOf = ({ partition, offset }: Omit<JobRef, 'grant'>): string => `${partition}-${offset}`;
const deliveryOf = (job: JobRef): string => `${keyOf(job)}-${job.grant}`;
const rangeOf = ({ offset, grant }: JobRef): JobRange => ({ first: offset, last: offset, grant });

function jobsIn(partition: number, ranges: readonly JobRange[]): JobRef[] {
  return ranges.flatMap(({ first, last, grant }) =>
    Array.from({ length: last - first + 1 }, (_, at) => ({ partition, offset: first + at, grant })),
  );
}

const JOB_FIELDS = ['partition', 'offset', 'grant'] as const;
const HELD = [...JOB_FIELDS, 'progress'] as const;
const SETTLEMENT = [
  ...HELD,
  'how',
  'afterMs',
  'priority',
  'reason',
  'error',
  'result',
  'resultOmitted',
  'resultWithheld',
  'strict',
] as const;
const HOWS: readonly JobSettlement['how'][] = ['ack', 'retry', 'reject', 'return'];

/** @throws LogError INVALID */
async function fieldsOf(body: unknown, timers: Timers): Promise<TakeFields> {
  const bytes = body instanceof Uint8Array ? body : new Uint8Array(0);
  const allowed = [
    'worker',
    'topicId',
    'partition',
    'held',
    'settle',
    'max',
    'waitMs',
    'partial',
    'resend',
    'sequence',
    'stuck',
    // @compat 0.12.0: it has no effect, like the parameters in ignored-parameters.ts.
    'lastAttempt',
  ];
  const given = objectOf(parseExactJson(bytes), allowed, 'the body');
  const { worker, topicId, partition, held, settle, max, waitMs, partial, resend, sequence } = given;
  const workerName = FIELD_CHECKS.text(worker, 'worker');
  const settled = listOf(settle, 'settle').map((job) => withoutUnset(objectOf(job, SETTLEMENT, 'each of settle')));
  return {
    worker: idOf(workerName),
    workerName,
    topicId: topicId === undefined ? undefined : integerOf(topicId, 'topicId', 0),
    partition: partition === undefined ? undefined : integerOf(partition, 'partition', 0),
    held: listOf(held, 'held').map((job) => jobRefOf(objectOf(job, HELD, 'each of held'), 'held')),
    settle: await settlementsOf(settled, timers),
    stuck: listOf(given.stuck, 'stuck').map((job) => jobRefOf(objectOf(job, JOB_FIELDS, 'each of stuck'), 'stuck')),
    max: max === undefined ? 1 : integerOf(max, 'max', 0),
    waitMs: waitMs === undefined ? 0 : Math.min(integerOf(waitMs, 'waitMs', 0), WAIT_MS_MAX),
    partial: partial !== undefined && FIELD_CHECKS.flag(partial, 'partial'),
    mayResend: resend !== undefined && FIELD_CHECKS.flag(resend, 'resend'),
    sequence: sequence === undefined ? undefined : integerOf(sequence, 'sequence', 1),
  };
}

/** Generated clients may send null for a value that is not set. Only a successful job can have the result null. */
function withoutUnset(fields: Fields): Fields {
  const { how = 'ack', error, result, resultOmitted } = fields;
  const isUnset = result === null && (how !== 'ack' || resultOmitted !== undefined);
  if (error !== null && !isUnset) return fields;
  return { ...fields, error: error ?? undefined, result: isUnset ? undefined : result };
}

async function settlementsOf(settled: readonly Fields[], timers: Timers): Promise<readonly Settlement[]> {
  const failures = settled.filter(({ reason, error }) => (reason ?? error) !== undefined).length;
  const errorBytesMax = Math.min(ERROR_BYTES_MAX, Math.floor(ERRORS_BYTES_MAX / failures));
  const settlements: Settlement[] = [];
  let errors = 0;
  for (const fields of settled) {
    if (errors === ERRORS_PER_TICK) {
      await endOfTick(timers);
      errors = 0;
    }
    const settlement = settlementOf(fields, errorBytesMax);
    if (settlement.error !== undefined) errors += 1;
    settlements.push(settlement);
  }
  return settlements;
}

function settlementOf(fields: Fields, errorBytesMax: number): Settlement {
  const { how = 'ack', afterMs, priority, strict, resultWithheld } = fields;
  const result = resultIn(fields);
  const known = HOWS.find((name) => name === how);
  if (known === undefined) throw new LogError('INVALID', `settle.how must be ${HOWS.join(', ')}`);
  if (result !== undefined && known !== 'ack') throw new LogError('INVALID', 'settle.result needs how: ack');
  return {
    ...jobRefOf(fields, 'settle'),
    result,
    how: known,
    isStrict: FIELD_CHECKS.flag(strict ?? false, 'settle.strict') || undefined,
    isResultWithheld: FIELD_CHECKS.flag(resultWithheld ?? false, 'settle.resultWithheld'),
    delayMs: afterMs === undefined ? undefined : integerOf(afterMs, 'settle.afterMs', 0),
    priority: priority === undefined || priority === null ? undefined : checkedPriority(priority),
    ...failureIn(fields, known, errorBytesMax),
  };
}

/** The result of a settlement as JSON, or the reason for its omission. */
function resultIn({ result, resultOmitted }: Fields): string | undefined {
  if (resultOmitted === undefined) return result === undefined ? undefined : encodeOutput(result, RESULT_BYTES_MAX);
  if (result === undefined && isOmission(resultOmitted)) return resultOmitted;
  throw new LogError('INVALID', `settle.resultOmitted replaces result, and is "${RESULT_OMISSIONS.join('" or "')}"`);
}

/** The reason and the whole error of a settlement. Each stands in for the other, and neither is too long to accept. */
function failureIn(
  { reason, error }: Fields,
  how: JobSettlement['how'],
  bytesMax: number,
): Pick<Settlement, 'reason' | 'error'> {
  if (reason !== undefined && (typeof reason !== 'string' || reason === '')) {
    throw new LogError('INVALID', 'settle.reason must be a string that is not empty');
  }
  const isFailure = how === 'retry' || how === 'reject';
  if (error !== undefined && !isFailure) throw new LogError('INVALID', 'settle.error needs how: retry or reject');
  const isCut = isFailure && reason !== undefined && reason.length > REASON_CHARS_MAX;
  const traceback = typeof error === 'string' && reason !== undefined && { message: reason, stack: error };
  const thrown = traceback || (error ?? (isCut ? reason : undefined));
  const info = thrown === undefined ? undefined : captureError(thrown, bytesMax);
  const summary = reason ?? (info && summarizeError(info));
  return { reason: summary && shortReason(summary), error: info && JSON.stringify(info) };
}

function listOf(value: unknown, name: string): readonly unknown[] {
  if (value === undefined || value === null) return [];
  if (Array.isArray(value) && value.length <= WORKER_JOBS_MAX) return value;
  throw new LogError('INVALID', `${name} must be a list of at most ${WORKER_JOBS_MAX} jobs`);
}

function jobRefOf(job: Fields, name: string): ReportedJob {
  const [partition, offset, grant] = JOB_FIELDS.map((field) => integerOf(job[field], `${name}.${field}`, 0));
  const progress = job.progress === undefined ? undefined : encodeProgress(job.progress);
  return { partition: partition!, offset: offset!, grant: grant!, progress };
}
