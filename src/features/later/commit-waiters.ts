/** Lets the caller of a commit wait until its records are in their topics. The waits live in the leader's memory. */
import type { TimerHandle, Timers } from '../../base/env.ts';

/** `dropped`: at least one record was dropped, and none is pending. `pending`: the wait ended first. */
export type Delivery = 'delivered' | 'dropped' | 'pending';

/** A delayed batch: its id, and the Raft group that gets it. */
export interface Tracked {
  readonly id: number;
  readonly target: number;
}

interface Wait {
  readonly ids: Set<number>;
  readonly timer: TimerHandle;
  readonly resolve: (delivery: Delivery) => void;
  hasDropped: boolean;
}

export class CommitWaiters {
  readonly #timers: Pick<Timers, 'after'>;
  /** The wait that each batch belongs to, by batch id. */
  readonly #waits = new Map<number, { readonly target: number; readonly wait: Wait }>();

  constructor(timers: Pick<Timers, 'after'>) {
    this.#timers = timers;
  }

  /** Resolves when all batches are settled, or with 'pending' after `waitMs`. It never rejects. */
  wait(batches: readonly Tracked[], waitMs: number): Promise<Delivery> {
    if (waitMs <= 0) return Promise.resolve('pending');
    return new Promise((resolve) => {
      const timer = this.#timers.after(waitMs, () => this.#finish(wait, 'pending'));
      const wait: Wait = { ids: new Set(), timer, resolve, hasDropped: false };
      this.#track(wait, batches);
    });
  }

  /** Reports that some records of a batch were dropped, or were moved to other batches. */
  revised(id: number, moved: readonly Tracked[], hasDropped: boolean): void {
    const wait = this.#waits.get(id)?.wait;
    if (wait === undefined) return;
    wait.hasDropped ||= hasDropped;
    this.#track(wait, moved);
  }

  /** Ends the wait for a batch that was delivered, dropped or moved. */
  settled(id: number): void {
    const wait = this.#waits.get(id)?.wait;
    if (wait === undefined) return;
    this.#waits.delete(id);
    wait.ids.delete(id);
    if (wait.ids.size === 0) this.#finish(wait, wait.hasDropped ? 'dropped' : 'delivered');
  }

  /** Settles all batches of a target as dropped, because its topic was deleted. */
  droppedAll(target: number): void {
    for (const [id, tracked] of this.#waits) {
      if (tracked.target !== target) continue;
      tracked.wait.hasDropped = true;
      this.settled(id);
    }
  }

  /** Ends all waits, because this node has lost the leadership. */
  end(): void {
    for (const { wait } of this.#waits.values()) this.#finish(wait, 'pending');
  }

  #track(wait: Wait, batches: readonly Tracked[]): void {
    for (const { id, target } of batches) {
      wait.ids.add(id);
      this.#waits.set(id, { target, wait });
    }
  }

  #finish(wait: Wait, delivery: Delivery): void {
    wait.timer.cancel();
    for (const id of wait.ids) this.#waits.delete(id);
    wait.resolve(delivery);
  }
}
