/**
 * The two ways to take jobs: a loop of the application, and a worker, which is such a loop with a handler for each job.
 */

// The declarations need AsyncDisposable, which the ES2022 library lacks.
/// <reference lib="esnext.disposable" preserve="true" />
import type { TimerHandle } from '../../base/env.ts';
import { asError } from '../../base/error-info.ts';
import { LogError } from '../../protocol/index.ts';
import { inCurrentContext } from '../callbacks/async-context.ts';
import type { Failure } from '../callbacks/failures.ts';
import { finishedWork } from '../callbacks/returned-work.ts';
import { warnIfSlow } from '../callbacks/slow-callback.ts';
import { continueTrace } from '../callbacks/trace.ts';
import { onAbort } from '../connection/on-abort.ts';
import { closedError } from '../connection/operation.ts';
import { integer } from '../connection/options.ts';
import { asLogError } from '../connection/requests.ts';
import type { OpenSubscription } from '../consumer/topic-subscription.ts';
import type { StreamHost } from '../stream/stream.ts';
import { type DrainOptions, type Ending, isEnding } from '../waiting/ending.ts';
import type { Shutdown } from '../waiting/shutdown-waits.ts';
import type { HandlerEnd, Outcome } from './attempt.ts';
import type { ClientJob } from './client-job.ts';
import { textOf } from './failure.ts';
import type { Job } from './job.ts';
import { Pace } from './pace.ts';
import { PrioritizedJobs } from './prioritized-jobs.ts';
import { type QueueRef, TakenJobs, type Taker } from './taken-jobs.ts';

/** A running worker, as returned by work(). */
export interface Worker extends AsyncDisposable {
  /**
   * Stops taking jobs, waits until the running handlers have ended, and returns the jobs that have not started. Do not
   * await it inside a handler.
   * @throws LogError TIMEOUT if the cluster does not respond within `timeoutMs`.
   */
  drain(options?: DrainOptions): Promise<void>;
  /** Settles when the worker has ended. Rejects when it failed, for example because the queue was deleted. */
  readonly closed: Promise<void>;
  /**
   * Starts no more jobs until resume(), and returns the prefetched ones. Running handlers continue. Resolves when they
   * have ended, or when the worker is resumed. Do not await it inside a handler.
   */
  pause(): Promise<void>;
  /** Ends a pause. */
  resume(): void;
  readonly isPaused: boolean;
  /** Changes how many handlers run at a time. Those above a lower limit finish first. @throws LogError INVALID */
  setConcurrency(concurrency: number): void;
  readonly concurrency: number;
}

export interface LoopOptions {
  readonly inHand: number;
  readonly signal: AbortSignal | undefined;
}

interface Listeners<V, K> {
  readonly onFailed?: ((job: Job<V, K>, error: unknown) => unknown) | undefined;
  readonly onCompleted?: ((job: Job<V, K>, result: unknown) => unknown) | undefined;
  readonly onStalled?: ((job: Job<V, K>) => unknown) | undefined;
  readonly onLost?: ((job: Job<V, K>) => unknown) | undefined;
}

export interface HandlerOptions<V, K> {
  readonly concurrency: number;
  readonly strict: boolean;
  readonly timeoutMs: number;
  readonly waitForHandler: boolean;
  readonly signal: AbortSignal | undefined;
  handler(job: Job<V, K>): unknown;
  readonly listeners: Listeners<V, K>;
}

export const CONCURRENCY_MAX = 1_000;
/** Jobs that are still in flight when their loop ends are returned after this many lease periods. */
const HOLDS_AFTER_LOOP = 3;
/** How long a drain() of the client waits for a job that may run in the background. Docker allows 10 s for a stop. */
const BACKGROUND_MS = 8_000;
const IDLE_CHECK_MS = 100;

/** A loop over jobs that the application settles itself. */
export class JobLoop<V, K> implements OpenSubscription {
  readonly #host: StreamHost;
  readonly #jobs: TakenJobs<V, K>;
  readonly #offSignal: (() => void) | undefined;
  readonly #pace = new Pace();
  readonly #inFlight = new Set<ClientJob<V, K>>();
  /** Whether the application is waiting for the next job. */
  #isWaiting = false;
  #givenMs: number | undefined;
  #ended: Promise<void> | undefined;
  /** Either timer hands back the jobs that are still in flight. */
  #grace: TimerHandle | undefined;
  #idleChecks: TimerHandle | undefined;
  #isGraceOver = false;
  /** The job of the current iteration. It remains set after a `break` or an error. */
  #current: ClientJob<V, K> | undefined;
  /** An iteration has ended with its job unsettled, so the application also works on jobs outside the loop's body. */
  #settlesLater = false;
  /** The monotonic time of the last sign of work during a drain. */
  #busyMs: number | undefined;
  #isLeft = false;
  /** Set while the client drains. */
  #ending: Ending | undefined;

  constructor(host: StreamHost, ref: QueueRef<V, K>, { inHand, signal }: LoopOptions) {
    this.#host = host;
    // This runs for each job, so the jobs in flight are recounted only when no slot seems to be free.
    const hasFreeSlot = (): boolean => this.#inFlight.size < inHand || this.#countInFlight() < inHand;
    const freeSlots = (): number => (this.#isWaiting && hasFreeSlot() ? 1 : 0);
    this.#jobs = new TakenJobs(host, ref, {
      freeSlots,
      ahead: (leadMs) => Math.min(this.#pace.ahead(1, inHand, leadMs), inHand - this.#countInFlight() - freeSlots()),
      onLate: () => this.#pace.pause(),
      isSerial: () => this.#countInFlight() <= 1,
    });
    host.results.addWorker(ref);
    host.onSubscriptionOpened(this);
    if (signal?.aborted === true) this.#jobs.end();
    else if (signal) this.#offSignal = onAbort(signal, () => this.#jobs.end());
  }

  async next(): Promise<ClientJob<V, K> | undefined> {
    const { clock } = this.#host.platform;
    if (this.#givenMs !== undefined) this.#pace.ended(clock.monotonicMs() - this.#givenMs);
    if (this.#current?.isSettled === false && !this.#current.isLost) this.#settlesLater = true;
    this.#current = undefined;
    this.#isWaiting = true;
    this.#jobs.changed();
    const job = await this.#jobs.next();
    this.#isWaiting = false;
    this.#givenMs = clock.monotonicMs();
    if (job !== undefined) this.#inFlight.add(job);
    this.#current = job;
    return job;
  }

  /** Ends a pending next() without a job, because the application has left the loop. */
  endWait(): void {
    if (this.#isWaiting) this.#jobs.end();
  }

  /** Ends the loop. The jobs that the application has in flight stay leased for a grace period. */
  async leave(): Promise<void> {
    this.#isLeft = true;
    this.#busyMs = undefined;
    const ended = this.drain();
    if (this.#countInFlight() === 0) return await ended;
    this.#grace = this.#host.platform.timers.after(HOLDS_AFTER_LOOP * this.#jobs.holdMs, () => this.#endGrace());
  }

  drain(ending?: Ending): Promise<void> {
    if (ending !== undefined) {
      this.#ending = ending;
      this.#jobs.limit(ending);
    }
    if (this.#ending !== undefined && this.#isLeft && this.#countInFlight() > 0) {
      const { hasLimit } = this.#ending;
      this.#idleChecks ??= this.#host.platform.timers.every(IDLE_CHECK_MS, () => {
        if (!hasLimit() && this.#isCurrentIdle()) this.#endGrace();
      });
    }
    if (this.#ended === undefined) {
      this.#ended = this.#end();
      // After an error in the loop, nobody awaits this promise.
      this.#ended.catch(() => undefined);
    }
    return this.#ended;
  }

  waitsFor(): string {
    return describeJobs(this.#countInFlight(), 'unsettled', [this.#jobs.ref]);
  }

  endWithClient(cause?: unknown): void {
    const why = closedError('client', cause);
    this.#jobs.fail(why);
    this.#jobs.stop(why);
  }

  async #end(): Promise<void> {
    this.#jobs.end();
    try {
      await this.#jobs.until(() => this.#isGraceOver || this.#jobs.isTimeOver || this.#countInFlight() === 0);
      await this.#jobs.leave();
    } finally {
      this.#grace?.cancel();
      this.#idleChecks?.cancel();
      this.#offSignal?.();
      this.#host.onSubscriptionClosed(this);
    }
  }

  /**
   * Whether only the job of the last iteration is unsettled, and nothing has suggested for a while that the application
   * works on it in the background.
   */
  #isCurrentIdle(): boolean {
    const nowMs = this.#host.platform.clock.monotonicMs();
    const job = this.#current;
    const isAlone = job !== undefined && this.#countInFlight() === 1 && this.#inFlight.has(job);
    const isIdle = isAlone && job.attempt?.isIdle !== false;
    if (!isIdle || this.#busyMs === undefined) this.#busyMs = nowMs;
    if (!isIdle) return false;
    const idleMs = nowMs - this.#busyMs;
    return idleMs >= Math.max(BACKGROUND_MS, this.#settlesLater ? HOLDS_AFTER_LOOP * this.#jobs.holdMs : 0);
  }

  #endGrace(): void {
    this.#isGraceOver = true;
    this.#jobs.changed();
  }

  #countInFlight(): number {
    for (const job of this.#inFlight) if (job.isSettled || job.isLost) this.#inFlight.delete(job);
    return this.#inFlight.size;
  }
}

export class HandlerWorker<V, K> implements Worker, OpenSubscription {
  readonly closed: Promise<void>;
  readonly #host: StreamHost;
  readonly #refs: readonly QueueRef<V, K>[];
  readonly #options: HandlerOptions<V, K>;
  readonly #jobs: TakenJobs<V, K> | PrioritizedJobs<V, K>;
  readonly #offSignal: (() => void) | undefined;
  readonly #pace = new Pace();
  /** Calls the handler or a listener in the async context in which work() was called. */
  readonly #call: (callback: () => unknown) => unknown;
  #concurrency: number;
  #running = 0;
  #isPaused = false;
  /** Shared by the calls of pause() until the worker is resumed. */
  #paused: Promise<void> | undefined;
  #isDraining = false;
  #failure: LogError | undefined;

  constructor(host: StreamHost, refs: readonly QueueRef<V, K>[], options: HandlerOptions<V, K>) {
    this.#host = host;
    this.#refs = refs;
    this.#options = options;
    this.#call = inCurrentContext(host.platform, (callback: () => unknown) => callback());
    this.#concurrency = integer('concurrency', options.concurrency, 1, CONCURRENCY_MAX);
    const { strict, signal } = options;
    const isTaking = (): boolean => !this.#isPaused && this.#running <= this.#concurrency;
    const taker: Taker = {
      freeSlots: () => (isTaking() ? this.#concurrency - this.#running : 0),
      ahead: (leadMs) => (isTaking() ? this.#pace.ahead(this.#concurrency, Math.max(2, this.#concurrency), leadMs) : 0),
      onLate: () => this.#pace.pause(),
      isSerial: () => this.#concurrency === 1,
    };
    this.#jobs =
      refs.length === 1 ? new TakenJobs(host, refs[0]!, taker) : new PrioritizedJobs(host, refs, taker, strict);
    for (const ref of refs) host.results.addWorker(ref);
    host.onSubscriptionOpened(this);
    this.closed = this.#run();
    // The application may await this promise later, or never.
    this.closed.catch(() => undefined);
    if (signal?.aborted === true) this.#end();
    else if (signal) this.#offSignal = onAbort(signal, () => this.#end());
  }

  drain(argument?: Ending | DrainOptions): Promise<void> {
    if (isEnding(argument)) this.#jobs.limit(argument);
    this.#end();
    if (isEnding(argument)) return this.closed;
    const limit = (ending: Ending): void => this.#jobs.limit(ending);
    return this.#host.shutdowns.drain('worker', argument, { ...this.#shutdownUntil(this.closed), limit });
  }

  waitsFor(): string {
    return describeJobs(this.#running, 'running', this.#refs);
  }

  #shutdownUntil(ended: Promise<void>): Omit<Shutdown, 'name'> {
    return { ended, waitsFor: () => this.waitsFor() };
  }

  get isPaused(): boolean {
    return this.#isPaused;
  }

  pause(): Promise<void> {
    this.#setPaused(true);
    this.#paused ??= this.#jobs.until(() => this.#running === 0 || !this.#isPaused);
    return this.#host.shutdowns.wait({ ...this.#shutdownUntil(this.#paused), name: 'pause()' });
  }

  resume(): void {
    this.#setPaused(false);
  }

  #setPaused(isPaused: boolean): void {
    if (isPaused === this.#isPaused) return;
    this.#isPaused = isPaused;
    this.#paused = undefined;
    this.#jobs.setPaused(isPaused);
  }

  get concurrency(): number {
    return this.#concurrency;
  }

  setConcurrency(concurrency: number): void {
    this.#concurrency = integer('concurrency', concurrency, 1, CONCURRENCY_MAX);
    this.#jobs.changed();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.drain();
  }

  endWithClient(cause?: unknown): void {
    this.#isDraining = true;
    this.#jobs.stop(closedError('client', cause));
  }

  #end(): void {
    this.#isDraining = true;
    this.#jobs.end();
  }

  async #run(): Promise<void> {
    try {
      for (let job = await this.#jobs.next(); job !== undefined; job = await this.#jobs.next()) this.#begin(job);
    } catch (error) {
      this.#failure = asLogError(error);
      const { topic, queue } = this.#jobs.ref;
      this.#host.failures.report({ kind: 'worker-ended', topic, queue, error: this.#failure });
    }
    try {
      await this.#jobs.until(() => this.#running === 0 || this.#jobs.isTimeOver);
      await this.#jobs.leave();
    } finally {
      this.#offSignal?.();
      this.#host.onSubscriptionClosed(this);
    }
    if (this.#failure !== undefined) throw this.#failure;
  }

  #begin(job: ClientJob<V, K>): void {
    // The application may have paused or shrunk the worker since next() chose the job.
    if (this.#isPaused || this.#running >= this.#concurrency) {
      job.returnSurplus().catch(() => undefined);
      return;
    }
    this.#running += 1;
    this.#pace.began(this.#running);
    const begunMs = this.#host.platform.clock.monotonicMs();
    job.takeSlot();
    const { onStalled, onCompleted, onLost } = this.#options.listeners;
    if (job.isStalled && onStalled) void this.#notify(job, 'onStalled', () => onStalled(job));
    if (onCompleted ?? onLost) {
      job.onCompleted = (value) => void this.#notify(job, 'onCompleted', () => onCompleted?.(job, value));
    }
    let result: unknown;
    let isAsync = true;
    try {
      result = this.#call(() => this.#host.results.handle(job, (own) => finishedWork(this.#options.handler(own))));
      isAsync = isPromise(result);
    } catch (error) {
      result = Promise.reject(error);
    }
    // A handler that waits for nothing needs no timer.
    if (!isAsync && job.attempt === undefined) this.#endAttempt(job, begunMs, { kind: 'done', result });
    else void this.#outcomeOf(job, result).then((outcome) => this.#endAttempt(job, begunMs, outcome));
  }

  /** Resolves when the handler and all steps that it has begun have ended. Without `waitForHandler`, a timeout does. */
  #outcomeOf(job: ClientJob<V, K>, result: unknown): Promise<Outcome> {
    const { timeoutMs, waitForHandler } = this.#options;
    return new Promise((resolve) => {
      /** Set when the handler has ended. */
      let outcome: (() => Outcome) | undefined;
      /** Set by the timeout. A handler that returns after it may only have noticed the signal, so it still fails. */
      let late: Outcome | undefined;
      const finish = (final: Outcome): void => {
        timer?.cancel();
        resolve(late ?? final);
      };
      const onTimeout = (): void => {
        const error = new LogError('TIMEOUT', `The handler took longer than ${timeoutMs} ms.`);
        const known = outcome?.();
        // A job does not wait for an answer while the step that asks for it may be unfinished.
        late = known === undefined || known.kind === 'waiting' ? { kind: 'failed', error } : known;
        job.timeOut(error, waitForHandler);
        if (!waitForHandler) resolve(late);
      };
      const timer = Number.isFinite(timeoutMs) ? this.#host.platform.timers.after(timeoutMs, onTimeout) : undefined;
      const onEnd = (end: HandlerEnd): void => {
        const { attempt } = job;
        if (attempt === undefined) {
          finish(end);
          return;
        }
        const afterSteps = attempt.outcomeAfter(end);
        outcome = afterSteps;
        void attempt.close().then(() => finish(afterSteps()));
      };
      job.onAbandoned = (error) => onEnd({ kind: 'failed', error });
      void Promise.resolve(result).then(
        (value) => onEnd({ kind: 'done', result: value }),
        (error: unknown) => onEnd({ kind: 'failed', error }),
      );
    });
  }

  /** The one place where the attempt of a handler ends. */
  #endAttempt(job: ClientJob<V, K>, begunMs: number, ended: Outcome): void {
    const outcome = job.countedOutcome(ended);
    // A job that was interrupted, or is another worker's by now, has not failed.
    const isInterrupted =
      (outcome.kind === 'failed' && (this.#jobs.isStopped || job.isLost)) ||
      this.#host.results.hasInterrupted(job, outcome.kind === 'failed' ? outcome.error : undefined);
    const { onFailed, onLost } = this.#options.listeners;
    if (outcome.kind === 'failed' && !isInterrupted) {
      const error = asError(outcome.error);
      void this.#notify(job, 'onFailed', () => {
        this.#host.failures.report(failureOf(job, error), onFailed !== undefined);
        return onFailed?.(job, error);
      });
    }
    this.#running -= 1;
    this.#pace.ended(this.#host.platform.clock.monotonicMs() - begunMs);
    job.freeSlot();
    const settled = isInterrupted ? job.interrupt() : job.end(outcome);
    settled?.catch(this.#onUnsettled);
    if (onLost) job.ifLost(() => void this.#notify(job, 'onLost', () => onLost(job)));
    this.#jobs.changed();
  }

  /** Calls a listener of the application. Nothing waits for it, and its failure does not affect the job. */
  async #notify(job: ClientJob<V, K>, name: keyof Listeners<V, K>, call: () => unknown): Promise<void> {
    const { platform, settings, failures } = this.#host;
    try {
      await warnIfSlow(
        platform,
        `${name} of queue "${job.queue}"`,
        this.#call(() => continueTrace(job, call, settings)),
      );
    } catch (thrown) {
      failures.report(failureOf(job, new Error(`${name} threw: ${textOf(thrown)}`, { cause: thrown })));
    }
  }

  readonly #onUnsettled = (thrown: unknown): void => {
    const error = asLogError(thrown);
    // The job is redelivered if it was lost, or if the application has closed the client.
    if (this.#isDraining && error.code !== 'NOT_HELD' && error.code !== 'CLOSED') this.#failure ??= error;
  };
}

function describeJobs(count: number, state: string, refs: readonly { readonly queue: string }[]): string {
  const what = count === 0 ? 'the cluster to confirm the last jobs' : `${count} ${state} job${count === 1 ? '' : 's'}`;
  return `${what} of ${refs.map(({ queue }) => `queue "${queue}"`).join(' or ')}`;
}

function failureOf(job: Job<unknown, unknown>, error: Error): Failure {
  const { topic, queue, partition, offset, id, deliveries } = job;
  return { kind: 'job-failed', topic, queue, partition, offset, job: id, deliveries, error };
}

function isPromise(value: unknown): value is PromiseLike<unknown> {
  return typeof (value as Partial<PromiseLike<unknown>> | undefined)?.then === 'function';
}
