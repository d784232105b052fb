/**
 * Tracks which time buckets of a partition of `.later` hold records, so that listing skips the empty ones. The log can
 * only be queried for one bucket at a time, so a leader looks up each bucket once, and adds those that it appends to.
 */
import type { Timers } from '../../base/env.ts';
import { endOfTick } from '../../base/waits.ts';

/** Buckets that are looked up in one event-loop tick. */
const BUCKETS_AT_ONCE = 5_000;

export class BucketIndex {
  readonly #timers: Pick<Timers, 'soon'>;
  readonly #isUsed: (bucket: number) => boolean;
  readonly #used = new Set<number>();
  /** The used buckets in order. Undefined after a bucket was added or deleted. */
  #sorted: readonly number[] | undefined;
  /** The first bucket that was not looked up yet. */
  #next = 0;

  constructor(timers: Pick<Timers, 'soon'>, isUsed: (bucket: number) => boolean) {
    this.#timers = timers;
    this.#isUsed = isUsed;
  }

  add(bucket: number): void {
    if (!this.#used.has(bucket)) this.#sorted = undefined;
    this.#used.add(bucket);
  }

  /** Forgets the buckets before `first`, which no longer hold records. */
  deleteBefore(first: number): void {
    for (const bucket of this.#used) if (bucket < first && this.#used.delete(bucket)) this.#sorted = undefined;
  }

  /**
   * Returns all buckets that hold records, in order. Some may have become empty.
   * @param first The caller knows that no bucket before `first` or after `last` holds records.
   * @throws LogError NOT_YET
   */
  async used(first: number, last: number): Promise<readonly number[]> {
    // Concurrent callers share the cursor.
    for (this.#next = Math.max(this.#next, first); this.#next <= last;) {
      if (this.#isUsed(this.#next)) this.add(this.#next);
      this.#next += 1;
      if (this.#next % BUCKETS_AT_ONCE === 0) await endOfTick(this.#timers);
    }
    this.#sorted ??= [...this.#used].sort((a, b) => a - b);
    return this.#sorted;
  }
}
