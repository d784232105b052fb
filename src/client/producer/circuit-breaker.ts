/**
 * The option `breaker` of connect(): while the appends to a topic fail, new ones fail at once, so that the application
 * does not pile up calls that wait for their time limit. Each second one append is tried.
 */
import type { Clock } from '../../base/env.ts';
import { LogError } from '../../protocol/index.ts';

/** The number of consecutive transient failures that opens the breaker. */
const FAILURES_MAX = 10;
const TRIAL_MS = 1_000;

interface Trouble {
  failures: number;
  /** When the next append is tried, on the monotonic clock. */
  trialAtMs: number;
  lastError: LogError;
}

export class CircuitBreaker {
  readonly #clock: Clock;
  /** The topics whose last append failed. */
  readonly #troubles = new Map<string, Trouble>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** @throws LogError CIRCUIT_OPEN unless the append may be sent. */
  enter(topic: string): void {
    const trouble = this.#troubles.get(topic);
    if (trouble === undefined || trouble.failures < FAILURES_MAX) return;
    const nowMs = this.#clock.monotonicMs();
    const retryAfterMs = Math.ceil(trouble.trialAtMs - nowMs);
    if (retryAfterMs <= 0) {
      trouble.trialAtMs = nowMs + TRIAL_MS;
      return;
    }
    const { failures, lastError } = trouble;
    const why = `the last ${failures} appends to topic "${topic}" failed, with ${lastError.code}: ${lastError.message}`;
    throw new LogError('CIRCUIT_OPEN', `Not sent, because ${why}`, {
      details: { topic, retryAfterMs },
      cause: lastError,
    });
  }

  succeeded(topic: string): void {
    this.#troubles.delete(topic);
  }

  /** An error that is not temporary says nothing about the next append. */
  failed(topic: string, error: unknown): void {
    if (!LogError.is(error) || !error.retriable) return;
    const trouble = this.#troubles.get(topic) ?? { failures: 0, trialAtMs: 0, lastError: error };
    trouble.failures += 1;
    trouble.lastError = error;
    if (trouble.failures === FAILURES_MAX) trouble.trialAtMs = this.#clock.monotonicMs() + TRIAL_MS;
    this.#troubles.set(topic, trouble);
  }
}
