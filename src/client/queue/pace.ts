/**
 * Decides how many jobs a worker prefetches beyond its free slots. It prefetches only while its handlers are fast, so
 * that the next job is ready when one ends. With slow handlers, that job would wait here while other workers are idle.
 */

/** A job is prefetched only if it can start within about this time. */
const AHEAD_MS = 10;
/** The weight of the last duration in the mean. */
const WEIGHT = 1 / 8;

export class Pace {
  /** The mean duration of a job. Undefined until the first job has ended. */
  #meanMs: number | undefined;
  #isPaused = false;

  ended(durationMs: number): void {
    this.#isPaused = false;
    this.#meanMs = this.#meanMs === undefined ? durationMs : this.#meanMs + (durationMs - this.#meanMs) * WEIGHT;
  }

  /** Stops prefetching until the next job has ended. */
  pause(): void {
    this.#isPaused = true;
  }

  ahead(handlers: number, most: number): number {
    if (this.#meanMs === undefined || this.#isPaused) return 0;
    return Math.min(most, Math.floor((handlers * AHEAD_MS) / this.#meanMs));
  }
}
