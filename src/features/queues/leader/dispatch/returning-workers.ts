/**
 * The idle workers that are between two long polls. They get a share of a burst like those that are polling. Otherwise
 * its first jobs would end all polls, and the first worker to ask again would take the rest.
 *
 * A worker counts once per burst, which lasts until no job is left. Nothing is reserved for it: the others only get
 * fewer jobs per request. Workers that a backlog keeps busy do not poll, so they never count.
 */
import type { Clock } from '../../../../base/env.ts';

/** How long after a long poll its worker is expected back. It covers a few round trips of a distant worker. */
const RETURN_MS = 250;

export class ReturningWorkers {
  readonly #clock: Clock;
  /** The monotonic time until which each worker is expected, earliest first. */
  readonly #untilMs = new Map<string, number>();
  /** The expected workers that have had their share of the current burst. */
  readonly #served = new Set<string>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Expects a worker whose long poll has just ended. */
  add(id: string): void {
    this.delete(id);
    this.#untilMs.set(id, this.#clock.monotonicMs() + RETURN_MS);
  }

  delete(id: string): void {
    this.#untilMs.delete(id);
    this.#served.delete(id);
  }

  /** How many other workers are still due a share of the current burst. */
  countBeside(id: string): number {
    for (const [expected, untilMs] of this.#untilMs) {
      if (untilMs > this.#clock.monotonicMs()) break;
      this.delete(expected);
    }
    const isDue = this.#untilMs.has(id) && !this.#served.has(id);
    return this.#untilMs.size - this.#served.size - (isDue ? 1 : 0);
  }

  /** Records a dispatch, with the worker's free handlers and the queue's jobs that remain after it. */
  onDispatch(id: string, handlersLeft: number, jobsLeft: number): void {
    if (handlersLeft <= 0) this.delete(id);
    if (jobsLeft <= 0) this.#served.clear();
    else if (this.#untilMs.has(id)) this.#served.add(id);
  }
}
