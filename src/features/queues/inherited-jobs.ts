/**
 * The unsettled jobs that the leader of an ordered queue finds when it starts. A key can have several of them, because
 * the queue may have been unordered before, or a dead job may have been redriven. They continue one at a time, oldest
 * first, and the new records of their key wait for all of them.
 */
import type { Queue } from './machine/index.ts';

export class InheritedJobs {
  readonly #queue: () => Queue | undefined;
  /** The key hash of each job. A job that is redriven from another queue may have none in the state. */
  readonly #all = new Map<number, number>();
  /** The offsets by key hash. They descend, unless the key is in #unsorted. */
  readonly #byKey = new Map<number, number[]>();
  readonly #unsorted = new Set<number>();
  /** The offsets of the jobs that may still have their inherited leases, by key hash. */
  readonly #leased = new Map<number, number[]>();
  /** The jobs whose retry is due, but must wait for another job of their key. */
  readonly #heldBack = new Set<number>();

  constructor(queue: () => Queue | undefined) {
    this.#queue = queue;
  }

  add(offset: number, keyHash: number): void {
    this.#all.set(offset, keyHash);
    if (this.#byKey.has(keyHash)) this.#unsorted.add(keyHash);
    addTo(this.#byKey, keyHash, offset);
    if (this.#isLeased(offset)) addTo(this.#leased, keyHash, offset);
  }

  keyHashOf(offset: number): number | undefined {
    return this.#all.get(offset);
  }

  /** Whether the new records of the key must wait. */
  blocks(keyHash: number): boolean {
    return this.#oldest(keyHash) !== undefined;
  }

  /** @returns whether the retry must wait, in which case resume() returns it later. */
  holdBack(offset: number, keyHash: number): boolean {
    if (!this.#all.has(offset) || this.#next(keyHash) === offset) return false;
    this.#heldBack.add(offset);
    return true;
  }

  /** @returns the retry of this key that was held back and may run now, if there is one. */
  resume(keyHash: number): number | undefined {
    const next = this.#next(keyHash);
    return next !== undefined && this.#heldBack.delete(next) ? next : undefined;
  }

  /** The key's oldest job, once no inherited lease is left. */
  #next(keyHash: number): number | undefined {
    const leased = this.#leased.get(keyHash) ?? [];
    while (leased.length > 0 && !this.#isLeased(leased.at(-1)!)) leased.pop();
    if (leased.length > 0) return undefined;
    this.#leased.delete(keyHash);
    return this.#oldest(keyHash);
  }

  #oldest(keyHash: number): number | undefined {
    const offsets = this.#byKey.get(keyHash);
    if (offsets === undefined) return undefined;
    if (this.#unsorted.delete(keyHash)) offsets.sort((a, b) => b - a);
    while (offsets.length > 0 && this.#queue()?.isDecided(offsets.at(-1)!) === true) {
      const offset = offsets.pop()!;
      this.#all.delete(offset);
      this.#heldBack.delete(offset);
    }
    if (offsets.length === 0) this.#byKey.delete(keyHash);
    return offsets.at(-1);
  }

  #isLeased(offset: number): boolean {
    return this.#queue()?.open.get(offset)?.worker !== undefined;
  }
}

function addTo(byKey: Map<number, number[]>, keyHash: number, offset: number): void {
  const offsets = byKey.get(keyHash);
  if (offsets === undefined) byKey.set(keyHash, [offset]);
  else offsets.push(offset);
}
