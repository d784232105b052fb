/**
 * Time in which this process ran, for the silence of clients: a process that stood still received nothing, and must not
 * take that for silence.
 */
import type { Clock } from '../base/env.ts';

export const TICK_MS = 250;

/** Whether a client was silent for longer than agreed. A request counts from the tick before it. */
export function isSilent(heardMs: number, agreedMs: number, nowMs: number): boolean {
  return nowMs - heardMs >= agreedMs + TICK_MS;
}

export class RunningTime {
  readonly #clock: Clock;
  #nowMs = 0;
  #tickedMs: number;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#tickedMs = clock.monotonicMs();
  }

  /** As of the last tick. */
  get nowMs(): number {
    return this.#nowMs;
  }

  /** To be called every TICK_MS. */
  tick(): void {
    const clockMs = this.#clock.monotonicMs();
    this.#nowMs += Math.min(clockMs - this.#tickedMs, 2 * TICK_MS);
    this.#tickedMs = clockMs;
  }
}
