/**
 * The jobs whose last delivery ended with a lost lease, so that their next worker can report that. Only the leader's
 * memory has them. A new leader recovers those that still wait for a worker from their count of lost leases.
 */
import type { JobRange, TakenRange } from '../../../../protocol/index.ts';
import type { DecodedSettlement } from '../../jobs/intents.ts';
import { offsetsOf, type Queue } from '../../machine/index.ts';

export class StalledJobs {
  /** The grant of the lost delivery, by offset. */
  readonly #grants = new Map<number, number>();

  constructor(state: Queue | undefined) {
    for (const [offset, { worker, losses, dueMs, reason, grant }] of state?.open ?? []) {
      if (losses > 0 && worker === undefined && dueMs === 0 && reason === undefined) this.add(offset, grant);
    }
  }

  add(offset: number, grant: number): void {
    this.#grants.set(offset, grant);
  }

  /** A job stays stalled if its worker returns it unseen, or gives it up for fear that the lease has expired. */
  onSettling(state: Queue | undefined, { intent, grant, ...range }: DecodedSettlement): void {
    const isGivenUp = intent.kind === 'retry' && intent.isGivenUp;
    if (intent.kind === 'surplus' || (this.#grants.size === 0 && !isGivenUp)) return;
    for (const offset of offsetsOf([range])) {
      const record = state?.open.get(offset);
      // A repeated or late settlement says nothing about the current delivery.
      if (record?.grant !== grant || record.worker === undefined) continue;
      if (isGivenUp) this.add(offset, grant);
      else this.#grants.delete(offset);
    }
  }

  /** The stalled ones among jobs that are about to be sent. Undefined if there are none. */
  among(taken: readonly TakenRange[]): readonly JobRange[] | undefined {
    if (this.#grants.size === 0) return undefined;
    const stalled = taken.flatMap(({ grant, ...range }) =>
      offsetsOf([range])
        .filter((offset) => (this.#grants.get(offset) ?? grant) < grant)
        .map((offset) => ({ first: offset, last: offset, grant })),
    );
    return stalled.length === 0 ? undefined : stalled;
  }

  /** Forgets the jobs that have died or were dropped. */
  tick(state: Queue): void {
    for (const offset of this.#grants.keys()) if (state.isDecided(offset)) this.#grants.delete(offset);
  }
}
