/**
 * The longest delay of the event loop during the last minute, measured at the node's ticks: a timer of its own would
 * wake an idle process. Reading it changes nothing, so that any number of scrapers see the same peak.
 */
import type { TimerHandle, Timers } from '../base/env.ts';

const SLICE_MS = 10_000;
/** The number of completed slices that count in addition to the current one. */
const SLICES = 6;

export class EventLoopDelay {
  readonly #turning: TimerHandle;
  /** The maxima of past slices, the oldest first. */
  readonly #past: number[] = [];
  #longestMs = 0;

  constructor(timers: Pick<Timers, 'every'>) {
    this.#turning = timers.every(SLICE_MS, () => {
      this.#past.push(this.#longestMs);
      if (this.#past.length > SLICES) this.#past.shift();
      this.#longestMs = 0;
    });
  }

  record(delayMs: number): void {
    this.#longestMs = Math.max(this.#longestMs, delayMs);
  }

  get longestSeconds(): number {
    return Math.max(this.#longestMs, ...this.#past) / 1_000;
  }

  close(): void {
    this.#turning.cancel();
  }
}
