/**
 * An event loop whose clock depends only on the callbacks that it runs. When nothing is runnable, time jumps to the
 * next timer. While the process waits for the outside, such as for a file, no callback runs and no time passes.
 */
import { type Due, DueQueue } from '../../../src/base/due-queue.ts';
import { PLATFORM_DELAY_MS_MAX } from '../../../src/base/long-timers.ts';

const { setImmediate, setTimeout } = globalThis;

/** The duration of a tick that runs immediates. With 0, polling would stop the clock. Its multiples add up exactly. */
export const TICK_MS: number = 1 / 64;
/** Callbacks per tick of the real event loop, which costs a system call. Promises settle between any two of them. */
const BATCH = 16;
/** Real ticks spent polling for the end of outside work before the loop sleeps between polls. */
const POLLS_MAX = 20;

/** A scheduled callback. Canceling it removes `run`. */
export interface Task {
  run: (() => void) | undefined;
}

export class VirtualEventLoop {
  nowMs = 0;
  /** Called before each timer fires, with the timer's number in the order of creation. */
  onTimer: ((order: number) => void) | undefined;
  readonly #isWaiting: () => boolean;
  #timers = new DueQueue<Task & Due>();
  #orders = 0;
  /** The remaining immediates of this tick, in reverse order. */
  #thisTick: Task[] = [];
  #nextTick: Task[] = [];
  #isRunning = false;
  #polls = 0;

  /** @param isWaiting Whether work outside of this loop is in flight. */
  constructor(isWaiting: () => boolean) {
    this.#isWaiting = isWaiting;
  }

  /** Sets a timer. As in Node.js, a delay that is out of range means 1 ms. */
  after(delayMs: number, run: () => void): Task {
    const dueMs = this.nowMs + (delayMs >= 1 && delayMs <= PLATFORM_DELAY_MS_MAX ? Math.ceil(delayMs) : 1);
    const timer = { dueMs, order: this.#orders++, run };
    this.#timers.push(timer);
    this.#wake();
    return timer;
  }

  /** Runs a callback in the next tick. */
  soon(run: () => void): Task {
    const task = { run };
    this.#nextTick.push(task);
    this.#wake();
    return task;
  }

  /** Drops all timers and sets the clock back to 0. */
  reset(): void {
    this.#timers = new DueQueue();
    this.#orders = 0;
    this.nowMs = 0;
  }

  #wake(): void {
    if (this.#isRunning) return;
    this.#isRunning = true;
    setImmediate(this.#runBatch);
  }

  readonly #runBatch = (): void => {
    if (this.#thisTick.length + this.#nextTick.length === 0 && this.#timers.first === undefined) {
      this.#isRunning = false;
    } else if (!this.#isWaiting()) {
      this.#polls = 0;
      for (let step = 0; step < BATCH; step++) setImmediate(this.#step);
      setImmediate(this.#runBatch);
    } else if (this.#polls++ < POLLS_MAX) setImmediate(this.#runBatch);
    else setTimeout(this.#runBatch, 1);
  };

  readonly #step = (): void => {
    if (!this.#isWaiting()) this.#next()?.run?.();
  };

  #next(): Task | undefined {
    if (this.#thisTick.length > 0) return this.#thisTick.pop();
    while (this.#timers.first !== undefined && this.#timers.first.run === undefined) this.#timers.pop();
    const timer = this.#timers.first;
    if (timer !== undefined && (timer.dueMs <= this.nowMs || this.#nextTick.length === 0)) {
      this.#timers.pop();
      this.nowMs = Math.max(this.nowMs, timer.dueMs);
      this.onTimer?.(timer.order);
      return timer;
    }
    if (this.#nextTick.length === 0) return undefined;
    this.nowMs += TICK_MS;
    [this.#thisTick, this.#nextTick] = [this.#nextTick.reverse(), this.#thisTick];
    return this.#thisTick.pop();
  }
}
