/** The requests that wait for jobs of one queue to finish or to change. */
import type { Timers } from '../../../../base/env.ts';
import { wait } from '../../../../base/waits.ts';
import { crc32c } from '../../../../partition/index.ts';
import { isFinishedState, stringifyExact } from '../../../../protocol/index.ts';
import type { InspectedJob } from '../../calls.ts';
import { offsetsOf } from '../../machine/index.ts';

type Observed = Pick<InspectedJob, 'offset' | 'state' | 'progress'>;

/** A cursor depends only on what the caller has seen, so it is valid on the next leader too. */
export function cursorOf({ offset, state, progress }: Observed): string {
  return `${state}-${crc32c(Buffer.from(`${offset} ${stringifyExact(progress)}`)).toString(36)}`;
}

/** @param after The caller's cursor. Without one, only the end of the job ends the wait. */
export function endsWait(job: Observed, after: string | undefined): boolean {
  return job.state === 'dead' || isFinishedState(job.state) || (after !== undefined && after !== cursorOf(job));
}

export class JobWaiters {
  readonly #timers: Timers;
  readonly #waiters = new Map<number, Set<() => void>>();
  readonly #onWait: () => void;

  constructor(timers: Timers, onWait: () => void) {
    this.#timers = timers;
    this.#onWait = onWait;
  }

  get isEmpty(): boolean {
    return this.#waiters.size === 0;
  }

  /** Resolves when the job may have changed, or after `waitMs`. */
  wait(offset: number, waitMs: number): Promise<void> {
    this.#onWait();
    return wait(this.#timers, waitMs, (wake) => {
      const waiters = this.#waiters.get(offset) ?? new Set();
      this.#waiters.set(offset, waiters.add(wake));
      return () => {
        waiters.delete(wake);
        if (waiters.size === 0) this.#waiters.delete(offset);
      };
    });
  }

  wake(first: number, last: number): void {
    if (this.#waiters.size === 0) return;
    // A trim reports either one huge range, or a short one for each gap.
    const offsets = last - first < this.#waiters.size ? offsetsOf([{ first, last }]) : this.#waiters.keys();
    for (const offset of offsets) {
      if (first <= offset && offset <= last) for (const wake of this.#waiters.get(offset) ?? []) wake();
    }
  }
}
