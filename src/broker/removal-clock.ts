/** The clock by which a node deletes what nobody uses any more. */
import type { Clock } from '../base/env.ts';

/** After a stop of the whole cluster its users have so long to come back. */
const RETURN_MS = 3_600_000;

export class RemovalClock implements Clock {
  readonly #clock: Clock;
  readonly #startedMs: number;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#startedMs = clock.monotonicMs();
  }

  nowMs(): number {
    return this.#clock.nowMs();
  }

  monotonicMs(): number {
    return this.#clock.monotonicMs();
  }

  /** @param usedAtMs In ms since the epoch. */
  isExpired(expiresAfterMs: number, usedAtMs: number): boolean {
    const runningMs = this.monotonicMs() - this.#startedMs;
    return this.nowMs() - usedAtMs >= expiresAfterMs && runningMs >= Math.min(expiresAfterMs, RETURN_MS);
  }
}
