/**
 * Divides the open jobs of a queue among its keys. Any key may fill the limit. Beyond it, only keys below their share
 * get new jobs, from a reserve.
 */
import type { Queue } from '../../machine/index.ts';
import { reserveOf } from '../limits.ts';

/** A key's share is this fraction of the limit. */
const SHARE = 1 / 100;

interface Census {
  /** The number of open jobs, by key hash. */
  readonly counts: ReadonlyMap<number, number>;
  readonly largest: number;
  readonly total: number;
}

export class OpenShares {
  readonly #limit: number;
  readonly #share: number;
  /** Counting visits every open job, so it is repeated only after a tick, or a change by a share. */
  #census: Census | undefined;

  constructor(limit: number) {
    this.#limit = limit;
    this.#share = Math.ceil(limit * SHARE);
  }

  tick(): void {
    this.#census = undefined;
  }

  /** Whether the reserve is used up. Retries ignore the limit, so what they add to the largest key does not count. */
  isFull(queue: Queue): boolean {
    const excess = queue.open.size - this.#limit - reserveOf(this.#limit);
    return excess >= 0 && excess >= this.#count(queue).largest - this.#limit;
  }

  /** @param chosen How many jobs of all keys are about to be leased. */
  admits(queue: Queue, key: { readonly keyHash: number; readonly chosen: number }, chosen: number): boolean {
    if (queue.open.size + chosen < this.#limit) return true;
    return !this.isFull(queue) && (this.#count(queue).counts.get(key.keyHash) ?? 0) + key.chosen < this.#share;
  }

  #count({ open }: Queue): Census {
    if (this.#census !== undefined && Math.abs(open.size - this.#census.total) < this.#share) return this.#census;
    const counts = new Map<number, number>();
    let largest = 0;
    for (const { keyHash } of open.values()) {
      const count = (counts.get(keyHash) ?? 0) + 1;
      counts.set(keyHash, count);
      largest = Math.max(largest, count);
    }
    this.#census = { counts, largest, total: open.size };
    return this.#census;
  }
}
