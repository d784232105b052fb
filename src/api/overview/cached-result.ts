import type { Clock } from '../../base/env.ts';

/** How long a finished result is reused. */
const FRESH_MS = 1_000;
/** How long callers join a computation that is still running. On a busy node it can take longer than FRESH_MS. */
const SHARED_MS = 10_000;

/** Shares an expensive result between requests, so that its cost does not grow with the number of viewers. */
export class CachedResult<T> {
  readonly #clock: Clock;
  readonly #compute: () => Promise<T>;
  #last: Promise<T> | undefined;
  #freshUntilMs = 0;

  constructor(clock: Clock, compute: () => Promise<T>) {
    this.#clock = clock;
    this.#compute = compute;
  }

  get(): Promise<T> {
    if (this.#last === undefined || this.#clock.monotonicMs() > this.#freshUntilMs) {
      this.#freshUntilMs = this.#clock.monotonicMs() + SHARED_MS;
      this.#last = this.#compute().finally(() => {
        this.#freshUntilMs = this.#clock.monotonicMs() + FRESH_MS;
      });
    }
    return this.#last;
  }
}
