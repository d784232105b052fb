/**
 * The longest delay of the event loop during the last minute. Reading it changes nothing, so that any number of
 * scrapers see the same peak.
 */
import { monitorEventLoopDelay } from 'node:perf_hooks';
import type { TimerHandle, Timers } from '../base/env.ts';

const SLICE_MS = 10_000;
/** The number of completed slices that count in addition to the current one. */
const SLICES = 6;
/** Node measures from one sample to the next: the time that it waits on purpose is part of each measurement. */
const RESOLUTION_MS = 10;

/** The part of Node's histogram that is used here. Values are in nanoseconds. */
export interface DelaySource {
  readonly max: number;
  reset(): void;
  disable(): unknown;
}

export class EventLoopDelay {
  readonly #source: DelaySource;
  readonly #turning: TimerHandle;
  /** The maxima of past slices, the oldest first. */
  readonly #past: number[] = [];

  constructor(timers: Pick<Timers, 'every'>, source: DelaySource = startedSource()) {
    this.#source = source;
    this.#turning = timers.every(SLICE_MS, () => {
      this.#past.push(source.max);
      if (this.#past.length > SLICES) this.#past.shift();
      source.reset();
    });
  }

  get longestSeconds(): number {
    const longestMs = Math.max(this.#source.max, ...this.#past) / 1e6;
    return Math.max(0, longestMs - RESOLUTION_MS) / 1_000;
  }

  close(): void {
    this.#turning.cancel();
    this.#source.disable();
  }
}

function startedSource(): DelaySource {
  const source = monitorEventLoopDelay({ resolution: RESOLUTION_MS });
  source.enable();
  return source;
}
