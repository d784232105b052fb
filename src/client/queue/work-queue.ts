/** A work queue of a topic, for workers. */
import { type Answered, checkedFields, LogError, nameProblem, shown } from '../../protocol/index.ts';
import { requiringNewFields } from '../connection/new-fields.ts';
import { checkOptions, integer, type OptionNames } from '../connection/options.ts';
import { type JobName, KEY_FIELDS, nameFieldsOf } from '../enqueue.ts';
import type { Decoder, Encoder } from '../records/codec.ts';
import type { StreamHost } from '../stream/stream.ts';
import { continueTrace } from '../trace.ts';
import type { Job } from './job.ts';
import { awaitResult, type ResultOptions } from './result.ts';
import type { QueueRef } from './taken-jobs.ts';
import { HandlerWorker, JobLoop, type Worker } from './worker.ts';

export interface WorkOptions<V = unknown, K = unknown> {
  /** How many handlers run at a time. Default: 10. */
  readonly concurrency?: number;
  /** Time limit of a handler, in ms. After it, the job's signal aborts and the job is retried. Default: 600000. */
  readonly timeoutMs?: number;
  /** Aborting it ends the worker, as drain() does. */
  readonly signal?: AbortSignal | undefined;
  /** Called when a handler has failed, before the job is retried or dead-lettered. */
  readonly onFailed?: ((job: Job<V, K>, error: unknown) => unknown) | undefined;
}

export interface PriorityOptions<V = unknown, K = unknown> extends WorkOptions<V, K> {
  /** Serves a queue only while those before it are empty, so that it can starve. */
  readonly strict?: boolean;
}

/** The result of `answer()`. It is also assignable to `void`. */
// biome-ignore lint/suspicious/noConfusingVoidType: an intersection with void is assignable to void.
type AnswerResult = Answered & void;

export interface JobsOptions {
  /** How many jobs may be in flight: taken, but not settled. Default: 10. */
  readonly inHand?: number;
  /** Aborting it ends the iteration. Jobs in flight can still be settled. */
  readonly signal?: AbortSignal | undefined;
}

/** A handle for one work queue of a topic. */
export interface WorkQueue<V, K = Uint8Array> {
  readonly name: string;
  /**
   * Runs `handler` for each record. The job is completed when the handler returns, and retried later when it throws. If
   * the handler settles the job itself, that settlement stands.
   */
  work(handler: (job: Job<V, K>) => unknown, options?: WorkOptions<V, K>): Worker;
  /**
   * Sends a job the JSON value that it awaits, or will await, with `job.waitFor(name)`. The first answer wins.
   * @throws LogError VERSION_CONFLICT for a second answer or after a timeout, NOT_FOUND if the job is done.
   */
  answer(
    job: string | JobName<K>,
    name: string,
    value: unknown,
    options?: Pick<JobsOptions, 'signal'>,
  ): Promise<AnswerResult>;
  /**
   * Waits until the job with this id or name has completed, and returns what its handler returned. Without `history`,
   * that is undefined.
   * @throws LogError JOB_FAILED if the job dies or is dropped, RESULT_UNAVAILABLE, NOT_FOUND
   */
  result<Result = unknown, Progress = unknown>(
    job: string | JobName<K>,
    options?: ResultOptions<Progress>,
  ): Promise<Result>;
  /** Iterates over jobs that the application settles itself. */
  jobs(options?: JobsOptions): AsyncIterable<Job<V, K>>;
}

const WORK_OPTIONS: OptionNames<WorkOptions> = { concurrency: true, timeoutMs: true, signal: true, onFailed: true };
const CONCURRENCY_DEFAULT = 10;
const CONCURRENCY_MAX = 1_000;
const TIMEOUT_MS_DEFAULT = 600_000;
const TIMEOUT_MS_MAX = 24 * 3_600_000;

export class ClientQueue<V, K> implements WorkQueue<V, K> {
  readonly name: string;
  readonly #host: StreamHost;
  readonly #ref: QueueRef<V, K>;
  readonly #keys: Pick<Encoder<never, K>, 'encodeKey'>;

  constructor(
    host: StreamHost,
    topic: string,
    codec: Decoder<V, K> & Pick<Encoder<never, K>, 'encodeKey'>,
    name: string,
  ) {
    const problem = nameProblem('queue', name);
    if (problem !== undefined) throw new LogError('INVALID', problem);
    this.name = name;
    this.#host = host;
    this.#ref = { topic, queue: name, codec };
    this.#keys = codec;
  }

  work(handler: (job: Job<V, K>) => unknown, options: WorkOptions<V, K> = {}): Worker {
    checkOptions('work()', options, WORK_OPTIONS);
    return ClientQueue.work(this.#host, [this], handler, options);
  }

  /** Starts one worker for the queues, which are in the order of their priority. @throws LogError INVALID */
  static work<V, K>(
    host: StreamHost,
    queues: readonly WorkQueue<V, K>[],
    handler: (job: Job<V, K>) => unknown,
    options: PriorityOptions<V, K>,
  ): Worker {
    checkOptions('work()', options, { ...WORK_OPTIONS, strict: true });
    const { strict = false } = options;
    if (typeof strict !== 'boolean') throw new LogError('INVALID', `strict is true or false, not ${shown(strict)}.`);
    const isOwn = (queue: unknown): queue is ClientQueue<V, K> => queue instanceof ClientQueue && queue.#host === host;
    if (!Array.isArray(queues) || queues.length === 0 || !queues.every(isOwn)) {
      throw new LogError('INVALID', 'work() takes a list of one or more queues of this client, from topic().queue().');
    }
    const refs = queues.map((queue) => queue.#ref);
    if (new Set(refs.map(({ topic, queue }) => `${topic}/${queue}`)).size < refs.length) {
      throw new LogError('INVALID', 'work() takes each queue once.');
    }
    return new HandlerWorker(host, refs, {
      handler: (job: Job<V, K>) => continueTrace(job, () => handler(job), host.settings),
      strict,
      concurrency: integer('concurrency', options.concurrency ?? CONCURRENCY_DEFAULT, 1, CONCURRENCY_MAX),
      timeoutMs: integer('timeoutMs', options.timeoutMs ?? TIMEOUT_MS_DEFAULT, 1, TIMEOUT_MS_MAX),
      signal: options.signal,
      onFailed: options.onFailed,
    });
  }

  async answer(
    job: string | JobName<K>,
    name: string,
    value: unknown,
    options: Pick<JobsOptions, 'signal'> = {},
  ): Promise<AnswerResult> {
    checkOptions('answer()', options, { signal: true });
    const { topic, queue } = this.#ref;
    const { requests } = this.#host;
    const named = typeof job === 'object' ? nameFieldsOf('answer()', job, this.#keys) : undefined;
    const fields = checkedFields('answerJob', { topic, queue, job: named?.name ?? job, name, value });
    // A name is resolved only once, or a retry could also answer the job that has taken it over.
    const found = named && requests.run('jobResult', { topic, queue, ...named }, options);
    const id = found === undefined ? fields.job : (await requiringNewFields(KEY_FIELDS, found)).job;
    const { wasWaiting } = await requests.run('answerJob', { ...fields, job: id }, options);
    return { wasWaiting } as AnswerResult;
  }

  async result<Result, Progress>(job: string | JobName<K>, options: ResultOptions<Progress> = {}): Promise<Result> {
    checkOptions('result()', options, { onProgress: true, signal: true });
    const { topic, queue } = this.#ref;
    const which = typeof job === 'object' ? nameFieldsOf('result()', job, this.#keys) : { job };
    const fields = checkedFields('jobResult', { topic, queue, ...which });
    const result = requiringNewFields(KEY_FIELDS, awaitResult(this.#host, fields, options));
    return (await this.#host.results.track(fields, options.signal, result)) as Result;
  }

  async *jobs(options: JobsOptions = {}): AsyncGenerator<Job<V, K>, void, undefined> {
    checkOptions('jobs()', options, { inHand: true, signal: true });
    const inHand = integer('inHand', options.inHand ?? CONCURRENCY_DEFAULT, 1, CONCURRENCY_MAX);
    const loop = new JobLoop(this.#host, this.#ref, { inHand, signal: options.signal });
    try {
      for (let job = await loop.next(); job !== undefined; job = await loop.next()) yield job;
    } finally {
      await loop.leave();
    }
  }
}
