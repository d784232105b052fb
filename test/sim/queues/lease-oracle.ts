/**
 * Checks the leases of a queue by what its workers see.
 *
 * - A job never starts while another worker has reason to rely on its lease, whatever happens to `holdMs`.
 * - A worker that reports its jobs starts each delivery once.
 * - With `maxDeliveries: 1`, no worker starts a job twice.
 */
import { Violation } from '../invariants/view.ts';

export interface Start {
  readonly worker: string;
  readonly partition: number;
  readonly offset: number;
  readonly grant: number;
  /** Whether the worker reports every job that it has started. */
  readonly isReported: boolean;
  /** Whether the worker is still at work on the job, and trusts its lease. */
  isRunning(): boolean;
}

export class LeaseOracle {
  readonly #isAtMostOnce: boolean;
  readonly #fail: (error: unknown) => void;
  /** The starts of each job, by partition and offset. */
  readonly #starts = new Map<string, readonly Start[]>();

  constructor(isAtMostOnce: boolean, fail: (error: unknown) => void) {
    this.#isAtMostOnce = isAtMostOnce;
    this.#fail = fail;
  }

  started(start: Start): void {
    const { worker, partition, offset, grant } = start;
    const job = `${partition}/${offset}`;
    const earlier = this.#starts.get(job) ?? [];
    this.#starts.set(job, [...earlier, start]);
    const problem = earlier.map((other) => this.#conflictOf(start, other)).find(Boolean);
    if (problem !== undefined) this.#fail(new Violation(`${worker} starts job ${job} under grant ${grant} ${problem}`));
  }

  #conflictOf(start: Start, other: Start): string | undefined {
    if (other.isRunning()) return `while ${other.worker} holds its lease`;
    if (this.#isAtMostOnce) return 'for the second time, although maxDeliveries is 1';
    return start.isReported && start.grant === other.grant ? 'twice' : undefined;
  }
}
