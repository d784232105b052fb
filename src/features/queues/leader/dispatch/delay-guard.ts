/**
 * Ends short delays on time when the wall clock is set back. The state stores due times, so a retry after one second
 * would otherwise be late by the whole step. The leader also measures the delays that it begins on its monotonic clock.
 */
import { type Due, DueQueue } from '../../../../base/due-queue.ts';
import type { Clock } from '../../../../base/env.ts';
import type { Queue } from '../../machine/index.ts';

/** `dueMs` is monotonic, and `order` is the job's offset. */
interface Delay extends Due {
  /** The due time in the state. A job with another one has been postponed again, or its delay has been changed. */
  readonly timeMs: number;
}

/** Only shorter delays are measured, so that jobs that are postponed for days do not use up DELAYS_MAX. */
const DELAY_MS_MAX = 3_600_000;
const DELAYS_MAX = 20_000;
/** A job that is late by less than this is left to the wall clock. */
const TOLERANCE_MS = 1_000;

export class DelayGuard {
  readonly #clock: Clock;
  readonly #delays = new DueQueue<Delay>();
  #size = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Reports that a job was postponed until `timeMs`, which is `delayMs` from now. */
  began(offset: number, timeMs: number, delayMs: number): void {
    if (delayMs <= 0 || delayMs >= DELAY_MS_MAX || this.#size === DELAYS_MAX) return;
    this.#delays.push({ dueMs: this.#clock.monotonicMs() + delayMs, order: offset, timeMs });
    this.#size += 1;
  }

  /** Returns the offsets of the jobs whose delay has passed although they are not due, in ascending order. */
  takeOverdue(postponed: Pick<Queue['postponed'], 'get'>): readonly number[] {
    const [monotonicMs, nowMs] = [this.#clock.monotonicMs(), this.#clock.nowMs()];
    const offsets: number[] = [];
    for (let next = this.#delays.first; next !== undefined && next.dueMs <= monotonicMs; next = this.#delays.first) {
      this.#delays.pop();
      this.#size -= 1;
      const job = postponed.get(next.order);
      if (job?.timeMs === next.timeMs && job.timeMs > nowMs + TOLERANCE_MS) offsets.push(next.order);
    }
    return offsets.sort((a, b) => a - b);
  }
}
