/**
 * One call of the application in progress: its deadline, its AbortSignal, and what it waits for. Each wait ends with
 * the first of the three. done() removes the timer and the listener.
 */
import type { TimerHandle } from '../../base/env.ts';
import { LogError, type Outcome } from '../../protocol/index.ts';
import { onAbort } from './on-abort.ts';
import type { Platform } from './platform.ts';
import { startTimeLimit } from './time-limit.ts';

export class Operation {
  readonly #platform: Platform;
  /** The deadline on the monotonic clock; Infinity if there is none. */
  readonly #deadlineMs: number;
  #timer: TimerHandle | undefined;
  readonly #offSignal: (() => void) | undefined;
  /** Set once; later waits reject immediately. */
  #stopped: LogError | undefined;
  readonly #waits = new Set<(error: LogError) => void>();
  /** See beginAttempt(). */
  #isArriving: (() => boolean) | undefined;
  /** Set once the time limit has passed. */
  #timeout: LogError | undefined;

  /** @param timeoutMs Infinity: only its signal or stop() ends the operation. */
  constructor(platform: Platform, timeoutMs: number, signal?: AbortSignal) {
    this.#platform = platform;
    this.#deadlineMs = platform.clock.monotonicMs() + timeoutMs;
    if (signal?.aborted === true) {
      this.#stopped = abortedError(signal, 'none');
      return;
    }
    if (signal !== undefined && signal !== null)
      this.#offSignal = onAbort(signal, () => this.#stop(abortedError(signal, 'none')));
    if (timeoutMs !== Number.POSITIVE_INFINITY) this.#limit(timeoutMs);
  }

  /**
   * Lets one attempt outlast the time limit, for as long as `source.progress` increases within each further period of
   * that length. No other attempt follows it then.
   */
  beginAttempt(source: { readonly progress: number }): void {
    let seen = source.progress;
    this.#isArriving = () => {
      const before = seen;
      seen = source.progress;
      return seen > before;
    };
  }

  /** Call when the attempt has failed. */
  endAttempt(): void {
    this.#isArriving = undefined;
    if (this.#timeout !== undefined) this.#stop(this.#timeout);
  }

  /** The time until the deadline, never below 0. */
  get remainingMs(): number {
    return Math.max(0, this.#deadlineMs - this.#platform.clock.monotonicMs());
  }

  /** Why it was stopped: TIMEOUT, ABORTED or the error given to stop(). Its outcome does not describe the work. */
  get stopped(): LogError | undefined {
    return this.#stopped;
  }

  /** Ends it early, for example because the client closes. */
  stop(error: LogError): void {
    this.#stop(error);
  }

  /** The promise's result, unless the operation is stopped first. */
  race<T>(promise: Promise<T>): Promise<T> {
    return new Promise<T>((resolve, reject) => {
      const stopped = this.#stopped;
      if (stopped !== undefined) {
        // Without a handler its failure would be an unhandled rejection.
        promise.catch(() => {});
        reject(stopped);
        return;
      }
      this.#waits.add(reject);
      promise.then(resolve, reject).finally(() => this.#waits.delete(reject));
    });
  }

  /** Rejects if the operation is stopped in the meantime. */
  sleep(delayMs: number): Promise<void> {
    if (this.#stopped !== undefined) return Promise.reject(this.#stopped);
    return new Promise((resolve, reject) => {
      const wake = (error: LogError): void => {
        timer.cancel();
        reject(error);
      };
      const timer = this.#platform.timers.after(delayMs, () => {
        this.#waits.delete(wake);
        resolve();
      });
      this.#waits.add(wake);
    });
  }

  /** Removes the timer and the listener. */
  done(): void {
    this.#timer?.cancel();
    this.#offSignal?.();
  }

  #limit(timeoutMs: number): void {
    this.#timer = startTimeLimit(this.#platform.timers, timeoutMs, () => {
      this.#timeout = new LogError('TIMEOUT', `No answer came within ${timeoutMs} ms.`, { outcome: 'none' });
      if (this.#isArriving?.() === true) this.#limit(timeoutMs);
      else this.#stop(this.#timeout);
    });
  }

  #stop(error: LogError): void {
    if (this.#stopped !== undefined) return;
    this.#stopped = error;
    this.done();
    const waits = [...this.#waits];
    this.#waits.clear();
    for (const reject of waits) reject(error);
  }
}

/** Copies an error with another outcome. The cause stays the original one, such as the reason of a signal. */
export function withOutcome(error: LogError, outcome: Outcome): LogError {
  if (error.outcome === outcome) return error;
  return new LogError(error.code, error.message, { outcome, details: error.details, cause: error.cause ?? error });
}

/** Awaits a request that replaces a refused one. If the refused one may have had an effect, a failure is 'unknown'. */
export function resentAfter<T>(refusal: LogError, resent: Promise<T>): Promise<T> {
  return resent.catch((error: LogError) => {
    throw refusal.outcome === 'unknown' ? withOutcome(error, 'unknown') : error;
  });
}

/** An ABORTED error whose cause is the signal's reason: only that tells a timeout from a canceled request. */
export function abortedError(signal: AbortSignal, outcome: Outcome): LogError {
  const { reason } = signal;
  // A lock's signal aborts with an ABORTED error, whose cause is the reason of the original signal.
  const cause = LogError.is(reason) && reason.code === 'ABORTED' ? reason.cause : reason;
  return new LogError('ABORTED', undefined, { outcome, cause });
}

/** @param cause Why it was closed, if a signal did it. */
export function closedError(what: string, cause?: unknown): LogError {
  return new LogError('CLOSED', `The ${what} was closed.`, { cause });
}
