/**
 * Gives the event loop back in long loops. A loop over records that are here already goes on in microtasks alone, so
 * that timers, sockets and signals, or a page, would stand still until the application has worked on all of them.
 *
 * All loops of a client share the time of a turn.
 */
import type { Platform } from './connection/platform.ts';

/** About a frame of a page. */
const TURN_MS = 16;
/** A loop goes on without a look at the clock while its steps take little time: so long, and so many. */
const UNSEEN_MS = 0.1;
const STEPS_MAX = 16;
/** Loops that may go on in one turn. */
const LOOPS_MAX = 64;

export class Turns {
  /** How many steps a loop may go before it calls next() again. */
  steps = 1;
  readonly #platform: Pick<Platform, 'clock' | 'timers'>;
  /** Monotonic: when the first step of this turn began, and the last call of next(). */
  #beganMs: number | undefined;
  #calledMs = 0;
  /** Loops that have used up their turn. In each of the next ones at least one of them goes on. */
  readonly #waiting: (() => void)[] = [];
  #isEnding = false;

  constructor(platform: Pick<Platform, 'clock' | 'timers'>) {
    this.#platform = platform;
  }

  /** Called by a loop before it goes on. It waits for the result, if there is one. */
  next(): Promise<void> | undefined {
    const nowMs = this.#platform.clock.monotonicMs();
    this.#beganMs ??= nowMs;
    if (!this.#isEnding) this.#endLater();
    this.steps = nowMs - this.#calledMs < UNSEEN_MS ? Math.min(2 * this.steps, STEPS_MAX) : 1;
    this.#calledMs = nowMs;
    if (nowMs - this.#beganMs < TURN_MS) return undefined;
    return new Promise((resolve) => this.#waiting.push(resolve));
  }

  #endLater(): void {
    const { timers } = this.#platform;
    this.#isEnding = true;
    const others = Math.min(this.#waiting.length, LOOPS_MAX) - 1;
    timers.soon(() => {
      this.#isEnding = false;
      this.#beganMs = undefined;
      this.#goOn();
    });
    // Node.js calls all of them in one turn, and each loop does its step before the next one goes on.
    for (let at = 0; at < others; at += 1) timers.soon(() => this.#goOn());
  }

  #goOn(): void {
    if (this.#waiting.length === 0) return;
    const nowMs = this.#platform.clock.monotonicMs();
    this.#beganMs ??= nowMs;
    if (nowMs - this.#beganMs < TURN_MS) this.#waiting.shift()!();
    if (!this.#isEnding) this.#endLater();
  }
}
