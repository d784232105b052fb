/**
 * What the oracles have learned, and when. A restore or a promotion may undo whatever was acknowledged after its
 * recovery point (P26), so the oracles forget exactly that and keep checking against the rest.
 */
import { trueTimeMs } from '../workloads/skip-time.ts';
import type { Scheduler } from '../world/scheduler.ts';

export class Journal {
  readonly #scheduler: Scheduler;
  readonly #facts: { readonly atMs: number; readonly forget: () => void }[] = [];

  constructor(scheduler: Scheduler) {
    this.#scheduler = scheduler;
  }

  /** Records a fact that has just been acknowledged or observed. */
  note(forget: () => void): void {
    this.#facts.push({ atMs: trueTimeMs(this.#scheduler), forget });
  }

  /** Forgets the facts from the recovery point on, the latest first. The others hold permanently. */
  rewind(recoveryMs: number): void {
    for (const { atMs, forget } of this.#facts.splice(0).reverse()) if (atMs >= recoveryMs) forget();
  }
}
