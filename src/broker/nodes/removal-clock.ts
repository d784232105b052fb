/** The clock by which a node expires unused resources. */
import type { Clock } from '../../base/env.ts';

/** The grace period after a start, in which clients can return from an outage of the whole cluster. */
const GRACE_MS = 3_600_000;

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

  /** @param usedAtMs The time of the last use, in ms since the epoch. */
  isExpired(expiresAfterMs: number, usedAtMs: number): boolean {
    const runningMs = this.monotonicMs() - this.#startedMs;
    return this.nowMs() - usedAtMs >= expiresAfterMs && runningMs >= Math.min(expiresAfterMs, GRACE_MS);
  }
}
