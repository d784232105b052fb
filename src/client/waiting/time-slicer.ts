/**
 * Yields to the event loop in long loops. A loop over buffered records runs on microtasks alone, so timers, sockets,
 * signals and a page would stall until the application has processed all of them.
 *
 * All loops of a client share one time slice per event-loop tick.
 */
import type { Platform } from '../connection/platform.ts';

/** The length of a time slice: about one frame of a page. */
const SLICE_MS = 16;
/** While its steps take less than this time, a loop takes more of them between clock reads, up to STEPS_MAX. */
const UNSEEN_MS = 0.1;
const STEPS_MAX = 16;
/** The maximum number of loops that resume in one tick. */
const LOOPS_MAX = 64;

export class TimeSlicer {
  /** How many steps a loop may take before it calls next() again. */
  steps = 1;
  readonly #platform: Pick<Platform, 'clock' | 'timers'>;
  /** When this time slice began, and when next() was last called, on the monotonic clock. */
  #beganMs: number | undefined;
  #calledMs = 0;
  /** Loops that wait for the next time slice. At least one of them resumes in each tick. */
  readonly #waiting: (() => void)[] = [];
  #isEnding = false;

  constructor(platform: Pick<Platform, 'clock' | 'timers'>) {
    this.#platform = platform;
  }

  /** Called by a loop before it continues. The loop awaits the result, if there is one. */
  next(): Promise<void> | undefined {
    const nowMs = this.#platform.clock.monotonicMs();
    this.#beganMs ??= nowMs;
    if (!this.#isEnding) this.#endLater();
    this.steps = nowMs - this.#calledMs < UNSEEN_MS ? Math.min(2 * this.steps, STEPS_MAX) : 1;
    this.#calledMs = nowMs;
    if (nowMs - this.#beganMs < SLICE_MS) return undefined;
    return new Promise((resolve) => this.#waiting.push(resolve));
  }

  #endLater(): void {
    const { timers } = this.#platform;
    this.#isEnding = true;
    const others = Math.min(this.#waiting.length, LOOPS_MAX) - 1;
    timers.soon(() => {
      this.#isEnding = false;
      this.#beganMs = undefined;
      this.#goOn();
    });
    // Node.js calls all of these in one tick, and each loop takes its step before the next one resumes.
    for (let at = 0; at < others; at += 1) timers.soon(() => this.#goOn());
  }

  #goOn(): void {
    if (this.#waiting.length === 0) return;
    const nowMs = this.#platform.clock.monotonicMs();
    this.#beganMs ??= nowMs;
    if (nowMs - this.#beganMs < SLICE_MS) this.#waiting.shift()!();
    if (!this.#isEnding) this.#endLater();
  }
}
