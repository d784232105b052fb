/**
 * Simulated time: timers run only when time is advanced, in the order of their due times. In advance(), every
 * promise that can settle does so between two timers.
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
}

export class SimTime {
  nowMs: number;
  #orders = 0;
  readonly #timers = new DueQueue<Timer>();
  /** The timers that will still fire. A canceled one stays in the queue until it is due. */
  readonly #active = new Set<Timer>();

  constructor(nowMs = 1_700_000_000_000) {
    this.nowMs = nowMs;
  }

  add(delayMs: number, periodMs: number | undefined, fn: () => void): TimerHandle {
    const timer = { dueMs: this.nowMs + delayMs, order: this.#orders++, periodMs, fn };
    this.#timers.push(timer);
    this.#active.add(timer);
    return { cancel: () => void this.#active.delete(timer) };
  }

  get timerCount(): number {
    return this.#active.size;
  }

  /** When the next timer is due; undefined without one. */
  get nextDueMs(): number | undefined {
    return this.#timers.first?.dueMs;
  }

  /** Runs everything due within the next `ms`. */
  async advance(ms: number): Promise<void> {
    const endMs = this.nowMs + ms;
    await settle();
    for (let timer = this.#takeNext(endMs); timer !== undefined; timer = this.#takeNext(endMs)) {
      timer.fn();
      await settle();
      this.#repeat(timer);
    }
    this.nowMs = Math.max(this.nowMs, endMs);
  }

  /** Runs the next timer without waiting for promises. Returns false if none is due by `untilMs`. */
  runNext(untilMs: number): boolean {
    const timer = this.#takeNext(untilMs);
    if (timer === undefined) return false;
    this.#repeat(timer);
    timer.fn();
    return true;
  }

  /** Removes the next timer that is due by `untilMs` from the queue, and advances to its time. */
  #takeNext(untilMs: number): Timer | undefined {
    for (let next = this.#timers.first; next !== undefined && next.dueMs <= untilMs; next = this.#timers.first) {
      this.#timers.pop();
      if (!this.#active.has(next)) continue;
      if (next.periodMs === undefined) this.#active.delete(next);
      this.nowMs = Math.max(this.nowMs, next.dueMs);
      return next;
    }
    return undefined;
  }

  #repeat(timer: Timer): void {
    if (timer.periodMs === undefined || !this.#active.has(timer)) return;
    timer.dueMs = this.nowMs + timer.periodMs;
    timer.order = this.#orders++;
    this.#timers.push(timer);
  }
}

/** Lets every promise settle that does not need time. Simulated disks use only promises. */
function settle(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}
