/**
 * Simulated time: timers run only during advance(), in the order of their due times. Between two due times every
 * promise that can settle does so.
 */

import { DueQueue } from '../base/due-queue.ts';
import type { TimerHandle } from '../base/env.ts';

/** It is captured when the module loads, because a test may replace the globals with fake timers. */
const { setImmediate } = globalThis;

interface Timer {
  dueMs: number;
  /** Timers that are due at the same time run in the order in which they were set. */
  order: number;
  readonly periodMs: number | undefined;
  readonly fn: () => void;
  isCancelled: boolean;
}

export class SimTime {
  nowMs: number = 1_700_000_000_000;
  #orders = 0;
  readonly #timers = new DueQueue<Timer>();

  add(delayMs: number, periodMs: number | undefined, fn: () => void): TimerHandle {
    const timer = { dueMs: this.nowMs + delayMs, order: this.#orders++, periodMs, fn, isCancelled: false };
    this.#timers.push(timer);
    return {
      cancel: () => {
        timer.isCancelled = true;
      },
    };
  }

  /** When the next timer is due; undefined without one. */
  get nextDueMs(): number | undefined {
    return this.#timers.first?.dueMs;
  }

  /** Runs everything due within the next `ms`. */
  async advance(ms: number): Promise<void> {
    const endMs = this.nowMs + ms;
    await settle();
    for (let next = this.#timers.first; next !== undefined && next.dueMs <= endMs; next = this.#timers.first) {
      this.#timers.pop();
      if (next.isCancelled) continue;
      this.nowMs = Math.max(this.nowMs, next.dueMs);
      next.fn();
      await settle();
      if (next.periodMs === undefined || next.isCancelled) continue;
      next.dueMs = this.nowMs + next.periodMs;
      next.order = this.#orders++;
      this.#timers.push(next);
    }
    this.nowMs = Math.max(this.nowMs, endMs);
  }
}

/** Lets every promise settle that does not need time. Simulated disks use only promises. */
function settle(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}
