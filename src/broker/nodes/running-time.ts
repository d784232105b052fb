/**
 * Measures the time during which this process was running, for client timeouts. A stalled process receives nothing, and
 * must not blame its clients for that.
 */
import type { Clock } from '../../base/env.ts';

export const TICK_MS = 250;

/** Whether a client's timeout has passed. It allows one more tick, because requests are timed by the last tick. */
export function isSilent(heardMs: number, timeoutMs: number, nowMs: number): boolean {
  return nowMs - heardMs >= timeoutMs + TICK_MS;
}

export class RunningTime {
  readonly #clock: Clock;
  #nowMs = 0;
  #tickedMs: number;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#tickedMs = clock.monotonicMs();
  }

  /** The running time at the last tick. */
  get nowMs(): number {
    return this.#nowMs;
  }

  /** Must be called every TICK_MS. */
  tick(): void {
    const clockMs = this.#clock.monotonicMs();
    this.#nowMs += Math.min(clockMs - this.#tickedMs, 2 * TICK_MS);
    this.#tickedMs = clockMs;
  }
}
