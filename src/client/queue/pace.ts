/**
 * Decides how many jobs a worker prefetches beyond its free slots: as many as its handlers will start while the next
 * ones are on their way. More than those would wait here while other workers are idle.
 */

/** Jobs that can start within about this time are prefetched, however short the round trip is. */
const AHEAD_MS = 10;
/** A lead time multiplies the limit by at most this, which bounds the jobs that a dead worker holds. */
const LEAD_FACTOR_MAX = 10;
/** Nor does it raise the limit above this many jobs, because the leader settles them in one tick of its event loop. */
const LEAD_JOBS_MAX = 100;
/** A fraction of a job counts as a whole one from two thirds on. Below that, it would be returned before its turn. */
const ROUNDING = 1 / 3;
/** The worker's own time per job, which the duration of an empty handler does not show. */
const JOB_MS_MIN = 0.05;
/** The weight of the last duration in the mean. */
const WEIGHT = 1 / 8;

export class Pace {
  /** The mean duration of a job. Undefined until the first job has ended. */
  #meanMs: number | undefined;
  /** The most handlers that have run at once. Handlers that only compute run one at a time, whatever their limit. */
  #parallel = 1;
  #isPaused = false;

  /** @param running How many handlers run, including the new one. */
  began(running: number): void {
    this.#parallel = Math.max(this.#parallel, running);
  }

  ended(durationMs: number): void {
    this.#isPaused = false;
    this.#meanMs = this.#meanMs === undefined ? durationMs : this.#meanMs + (durationMs - this.#meanMs) * WEIGHT;
  }

  /** Stops prefetching until the next job has ended. */
  pause(): void {
    this.#isPaused = true;
  }

  /** @param most The limit without a lead time. */
  ahead(handlers: number, most: number, leadMs: number): number {
    if (this.#meanMs === undefined || this.#isPaused) return 0;
    const soon = Math.floor((handlers * AHEAD_MS) / this.#meanMs);
    const inLead = (Math.min(handlers, this.#parallel) * leadMs) / Math.max(JOB_MS_MIN, this.#meanMs);
    const leadMax = Math.max(most, Math.min(LEAD_FACTOR_MAX * most, LEAD_JOBS_MAX));
    return Math.max(Math.min(most, soon), Math.min(leadMax, Math.floor(inLead + ROUNDING)));
  }
}
