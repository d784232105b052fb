/**
 * The option `breaker` of connect(): while the appends to a topic fail, new ones fail at once, so that the application
 * does not pile up calls that wait for their time limit. Each second one append is tried.
 */
import type { Clock } from '../../base/env.ts';
import { LogError } from '../../protocol/index.ts';

/** The number of consecutive transient failures that opens the breaker. */
const FAILURES_MAX = 10;
const TRIAL_MS = 1_000;

interface FailureStreak {
  failures: number;
  /** When the next append is tried, on the monotonic clock. */
  trialAtMs: number;
  lastError: LogError;
}

export class CircuitBreaker {
  readonly #clock: Clock;
  /** The topics whose last append failed. */
  readonly #streaks = new Map<string, FailureStreak>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** @throws LogError CIRCUIT_OPEN unless the append may be sent. */
  enter(topic: string): void {
    const streak = this.#streaks.get(topic);
    if (streak === undefined || streak.failures < FAILURES_MAX) return;
    const nowMs = this.#clock.monotonicMs();
    const retryAfterMs = Math.ceil(streak.trialAtMs - nowMs);
    if (retryAfterMs <= 0) {
      streak.trialAtMs = nowMs + TRIAL_MS;
      return;
    }
    const { failures, lastError } = streak;
    const why = `the last ${failures} appends to topic "${topic}" failed, with ${lastError.code}: ${lastError.message}`;
    throw new LogError('CIRCUIT_OPEN', `Not sent, because ${why}`, {
      details: { topic, retryAfterMs },
      cause: lastError,
    });
  }

  succeeded(topic: string): void {
    this.#streaks.delete(topic);
  }

  /** An error that is not temporary says nothing about the next append. */
  failed(topic: string, error: unknown): void {
    if (!LogError.is(error) || !error.retriable) return;
    const streak = this.#streaks.get(topic) ?? { failures: 0, trialAtMs: 0, lastError: error };
    streak.failures += 1;
    streak.lastError = error;
    if (streak.failures === FAILURES_MAX) streak.trialAtMs = this.#clock.monotonicMs() + TRIAL_MS;
    this.#streaks.set(topic, streak);
  }
}
