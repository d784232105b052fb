/** Applies the counts and ages of `removeOnComplete` and `removeOnFail`, once for all jobs that end within a second. */

import type { WorkQueue } from '../client/index.ts';
import type { Cells } from './cells.ts';
import { durationOf, numberOf } from './numbers.ts';
import type { StoredJob } from './records.ts';
import { Deferred, type Report } from './timing.ts';

export interface Keep {
  readonly count?: number;
  /** The maximum age in seconds. */
  readonly age?: number;
}

export type KeepOption = boolean | number | Keep | undefined;
type Finished = 'completed' | 'dead';

const DELAY_MS = 1_000;

/** The option of a job takes precedence over its worker's. BullMQ reads any text in it as `true`. */
export function keepOf(ofJob: KeepOption, ofWorker: KeepOption): Keep {
  const option = typeof ofJob === 'string' ? Boolean(ofJob) : (ofJob ?? ofWorker);
  if (typeof option === 'number') return { count: option };
  if (option === true) return { count: 0 };
  return option ? { count: limitOf(option.count), age: limitOf(option.age) } : {};
}

export class Retention {
  readonly #queue: WorkQueue<StoredJob, string>;
  readonly #cells: Cells;
  readonly #remover: Deferred;
  readonly #due = new Map<Finished, Required<Keep>>();

  constructor(queue: WorkQueue<StoredJob, string>, cells: Cells, report: Report) {
    this.#queue = queue;
    this.#cells = cells;
    this.#remover = new Deferred(DELAY_MS, () => this.#applyAll(), report);
  }

  /** Notes that a job with this rule has ended. */
  request(state: Finished, keep: Keep): void {
    if (keep.count === 0) return;
    const due = this.#due.get(state);
    // Jobs that end after one with a count do not fall under it.
    const count = Math.min(limitOf(keep.count), limitOf(due?.count) + 1);
    const age = Math.min(limitOf(keep.age), limitOf(due?.age));
    if (!Number.isFinite(Math.min(count, age))) return;
    this.#due.set(state, { count, age });
    this.#remover.request();
  }

  flush(): Promise<void> {
    return this.#remover.flush();
  }

  async #applyAll(): Promise<void> {
    const due = [...this.#due];
    this.#due.clear();
    for (const [state, { count, age }] of due) {
      if (Number.isFinite(age)) await this.#remove(state, { olderThanMs: durationOf('age', age * 1000) });
      if (Number.isFinite(count)) await this.#keepNewest(state, Math.ceil(count));
    }
  }

  async #keepNewest(state: Finished, kept: number): Promise<void> {
    const excess = async (): Promise<number> => ((await this.#queue.counts())[state] ?? 0) - kept;
    if ((await excess()) <= 0) return;
    // Two processes that each removed the same number of oldest jobs would remove too many.
    const isDone = await this.#cells.tryLocked(state, async () => {
      const count = await excess();
      if (count > 0) await this.#remove(state, { count });
    });
    if (!isDone) this.request(state, { count: kept });
  }

  #remove(state: Finished, filter: { readonly olderThanMs?: number; readonly count?: number }): Promise<number> {
    if (state === 'dead') return this.#queue.dropJobs({ state, ...filter, freeName: true });
    return this.#queue.removeCompletedJobs({
      ...(filter.count !== undefined && { all: true }),
      ...filter,
      freeName: true,
    });
  }
}

function limitOf(given: number | undefined): number {
  const limit = numberOf(given) ?? -1;
  return limit >= 0 && limit < Number.MAX_SAFE_INTEGER ? limit : Number.POSITIVE_INFINITY;
}
