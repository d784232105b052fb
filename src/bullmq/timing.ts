/** Timers and deferred work. They use the client's timers, which the fake timers of a test do not replace. */
import { nodePlatform, type Platform } from '../client/index.ts';

export const HOUR_MS = 3_600_000;
export const DAY_MS: number = 24 * HOUR_MS;

export type Timer = ReturnType<Platform['timers']['after']>;
export type Report = (error: unknown) => void;

export const timers: Platform['timers'] = nodePlatform.timers;

export function monotonicMs(): number {
  return nodePlatform.clock.monotonicMs();
}

/** Background work that runs once for all requests within a delay, and never concurrently with itself. */
export class Deferred {
  readonly #delayMs: number;
  readonly #work: () => Promise<void>;
  readonly #report: Report;
  #timer: Timer | undefined;
  #last: Promise<void> = Promise.resolve();
  #isQueued = false;

  constructor(delayMs: number, work: () => Promise<void>, report: Report) {
    this.#delayMs = delayMs;
    this.#work = work;
    this.#report = report;
  }

  request(): void {
    if (!this.#isQueued) this.#timer ??= timers.after(this.#delayMs, () => void this.flush());
  }

  /** Starts requested work now, and waits for it. A failure is reported, not thrown. */
  flush(): Promise<void> {
    if (this.#timer === undefined) return this.#last;
    this.#timer.cancel();
    this.#timer = undefined;
    this.#isQueued = true;
    this.#last = this.#last.then(() => {
      this.#isQueued = false;
      return this.#work().catch(this.#report);
    });
    return this.#last;
  }
}
