/**
 * Gives a handler the outcomes of its steps and waits one at a time, by their stored positions.
 *
 * Each outcome has a tick of its own, in which the handler reacts to it and makes its next calls. The next turn goes to
 * the lowest position among all calls so far. So the handler sees the same sequence in every run, however it combines
 * the promises. The waits that are not over come last, and share one turn.
 */
import type { Timers } from '../../base/env.ts';

/** The position of a wait that is not over. */
export const LAST: number = Number.POSITIVE_INFINITY;

interface Turn {
  readonly position: number;
  begin(): void;
}

export class Turns {
  readonly #timers: Pick<Timers, 'soon'>;
  /** Sorted by position, and then by arrival. */
  readonly #waiting: Turn[] = [];
  #holds = 0;
  #isScheduled = false;
  #current: number | undefined;
  #count = 0;
  #reached = -1;

  constructor(timers: Pick<Timers, 'soon'>) {
    this.#timers = timers;
  }

  /** How many outcomes have had their turn. */
  get count(): number {
    return this.#count;
  }

  /** The highest position of an outcome that has had its turn, or -1. */
  get reached(): number {
    return this.#reached;
  }

  /** Whether the running code reacts to a turn, without having awaited anything else. */
  get isInTurn(): boolean {
    return this.#current !== undefined;
  }

  /** Whether the running code reacts to the errors of waits that are not over, without having awaited anything else. */
  get isLast(): boolean {
    return this.#current === LAST;
  }

  /** Resolves when the turn of this position begins. */
  take(position: number): Promise<void> {
    return new Promise((begin) => {
      const later = this.#waiting.findIndex((turn) => turn.position > position);
      this.#waiting.splice(later === -1 ? this.#waiting.length : later, 0, { position, begin });
      this.#schedule();
    });
  }

  /** Begins no turn until the promise settles, because a call may find a lower position by then. */
  async hold<T>(promise: Promise<T>): Promise<T> {
    this.#holds += 1;
    try {
      return await promise;
    } finally {
      this.#holds -= 1;
      this.#schedule();
    }
  }

  #schedule(): void {
    if (this.#isScheduled || this.#holds > 0 || this.#waiting.length === 0) return;
    this.#isScheduled = true;
    // Only the promise callbacks of the turn run between these two callbacks.
    this.#timers.soon(() => this.#begin());
    this.#timers.soon(() => this.#end());
  }

  #begin(): void {
    if (this.#holds > 0) return;
    this.#current = this.#waiting[0]!.position;
    if (!this.isLast) {
      this.#count += 1;
      this.#reached = Math.max(this.#reached, this.#current);
    }
    for (const turn of this.#waiting.splice(0, this.isLast ? this.#waiting.length : 1)) turn.begin();
  }

  #end(): void {
    this.#current = undefined;
    this.#isScheduled = false;
    this.#schedule();
  }
}
