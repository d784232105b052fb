/**
 * Timers for deadlines that are nearly always cancelled within milliseconds. A new one only joins a list. One shared
 * timer later gives a real timer to each that is still there, so that it fires at its original time.
 */
import type { Env, TimerHandle } from './env.ts';

/** The longest time in the list. A shorter delay gets a real timer at once. */
const SWEEP_MS = 250;

class LazyTimer implements TimerHandle {
  readonly dueMs: number;
  readonly fn: () => void;
  /** The neighbors in a circular list. A timer outside the list is its own neighbor. */
  older: LazyTimer = this;
  newer: LazyTimer = this;
  real: TimerHandle | undefined;

  constructor(dueMs: number, fn: () => void) {
    this.dueMs = dueMs;
    this.fn = fn;
  }

  cancel(): void {
    this.unlink();
    this.real?.cancel();
  }

  unlink(): void {
    this.older.newer = this.newer;
    this.newer.older = this.older;
    this.older = this;
    this.newer = this;
  }
}

export class LazyTimers {
  readonly #env: Pick<Env, 'clock' | 'timers'>;
  /** The sentinel of the list. */
  readonly #ends = new LazyTimer(Number.POSITIVE_INFINITY, () => undefined);
  #sweep: TimerHandle | undefined;

  constructor(env: Pick<Env, 'clock' | 'timers'>) {
    this.#env = env;
  }

  /** Calls `fn` at this monotonic time. */
  at(dueMs: number, fn: () => void): TimerHandle {
    const { clock, timers } = this.#env;
    const delayMs = Math.max(0, dueMs - clock.monotonicMs());
    if (delayMs <= SWEEP_MS) return timers.after(delayMs, fn);
    const timer = new LazyTimer(dueMs, fn);
    timer.newer = this.#ends;
    timer.older = this.#ends.older;
    timer.older.newer = timer;
    this.#ends.older = timer;
    this.#sweep ??= timers.after(SWEEP_MS, () => this.#startListed());
    return timer;
  }

  #startListed(): void {
    const { clock, timers } = this.#env;
    this.#sweep = undefined;
    for (let timer = this.#ends.newer; timer !== this.#ends; timer = this.#ends.newer) {
      timer.unlink();
      timer.real = timers.after(Math.max(0, timer.dueMs - clock.monotonicMs()), timer.fn);
    }
  }
}
