/** The difference of a wall clock to the monotonic clock. Jumps ahead count only once they have lasted for a while. */
import type { Clock } from '../base/env.ts';

export interface HoldRules {
  /** A step ahead by more than this is a jump. */
  readonly jumpMs: number;
  readonly holdMs: number;
  /** A wall clock that is before this time was not set yet, and its next step is right. */
  readonly earliestMs: number;
  /** A jump was seen, and is ignored for now. */
  onJump(jumpMs: number): void;
}

export class HeldClock {
  readonly #monotonic: Pick<Clock, 'monotonicMs'>;
  readonly #rules: HoldRules;
  #usedAheadMs: number | undefined;
  #jumpedAtMs: number | undefined;

  constructor(monotonic: Pick<Clock, 'monotonicMs'>, rules: HoldRules) {
    this.#monotonic = monotonic;
    this.#rules = rules;
  }

  /** The difference to use, given the present one. */
  hold(aheadMs: number): number {
    const { jumpMs, holdMs, earliestMs, onJump } = this.#rules;
    const nowMs = this.#monotonic.monotonicMs();
    this.#usedAheadMs ??= aheadMs;
    const stepMs = aheadMs - this.#usedAheadMs;
    const isHeld = this.#jumpedAtMs !== undefined && nowMs - this.#jumpedAtMs >= holdMs;
    const isFirst = nowMs + this.#usedAheadMs < earliestMs;
    if (stepMs <= jumpMs || isHeld || isFirst) this.follow(aheadMs);
    else if (this.#jumpedAtMs === undefined) {
      this.#jumpedAtMs = nowMs;
      onJump(stepMs);
    }
    return this.#usedAheadMs;
  }

  /** Adopts a difference that is known to be right. */
  follow(aheadMs: number): void {
    this.#usedAheadMs = aheadMs;
    this.#jumpedAtMs = undefined;
  }
}
