/**
 * Simulated time that runs at the speed of real time, and that a test can advance at once: an election or a week passes
 * in milliseconds. All nodes of a test cluster share one.
 */
import type { Env, Logger, Random, TimerHandle } from '../base/env.ts';
import { PLATFORM_DELAY_MS_MAX } from '../base/long-timers.ts';
import { SimTime } from './sim-time.ts';

/** These are captured when the module loads, because a test may replace the globals with fake timers. */
const { setImmediate, clearImmediate, setTimeout, clearTimeout } = globalThis;
const monotonicMs = performance.now.bind(performance);
const wallClockMs = Date.now;

/** The last part of a long advance is simulated in steps, so that periodic tasks have caught up when it ends. */
const STEPWISE_MS = 3_000;
const STEP_MS = 5;
/**
 * The first part is simulated in steps too, so that work in progress, such as the retry of a job that has just failed,
 * is done before the jump.
 */
const PRESENT_MS = 100;
/**
 * The duration of a message and of an event-loop tick while time is advanced. With 0, a busy client would stop time.
 */
const HOP_MS = 2;
/** The resolution of real timers. */
const TIMER_MS_MIN = 1;
/** Maximum simulated time to wait for a condition. */
const TIMEOUT_MS = 60_000;

export class LiveTime {
  readonly #time = new SimTime();
  /** Simulated time minus real time. */
  #aheadMs: number;
  /** Whether a test advances time: then only timers move it. */
  #isAhead = false;
  /** Whether timers are running. The next wake-up is scheduled afterwards. */
  #isMoving = false;
  /** The due time of the last soon() call, which keeps these calls in order. */
  #lastSoonMs = 0;
  /** The operations that move time run one after the other. */
  #moves: Promise<void> = Promise.resolve();
  #wakeUp: { readonly dueMs: number; cancel(): void } | undefined;
  #isStopped = false;

  constructor() {
    this.#time.nowMs = wallClockMs();
    this.#aheadMs = this.#time.nowMs - monotonicMs();
  }

  get nowMs(): number {
    if (!this.#isAhead) this.#time.nowMs = Math.max(this.#time.nowMs, monotonicMs() + this.#aheadMs);
    return this.#time.nowMs;
  }

  /** The duration of a message. */
  get hopMs(): number {
    return this.#isAhead ? HOP_MS : 0;
  }

  add(delayMs: number, periodMs: number | undefined, fn: () => void): TimerHandle {
    const dueMs = this.nowMs + delayMs;
    const timer = this.#time.add(delayMs, periodMs, fn);
    this.#wakeAt(dueMs);
    return timer;
  }

  /** The environment of a node. */
  env(logger: Logger, random: Random): Env {
    return {
      clock: { nowMs: () => Math.floor(this.nowMs), monotonicMs: () => this.nowMs },
      timers: {
        after: (delayMs, fn) => this.add(delayMs, undefined, fn),
        every: (periodMs, fn) => this.add(periodMs, periodMs, fn),
        soon: (fn) => {
          this.#lastSoonMs = Math.max(this.#lastSoonMs, this.nowMs + this.hopMs);
          this.add(this.#lastSoonMs - this.nowMs, undefined, fn);
        },
      },
      random,
      logger,
    };
  }

  /**
   * Advances time by `ms`. Only the two ends of a long advance are simulated in steps: between them, periodic tasks run
   * once.
   */
  advance(ms: number): Promise<void> {
    return this.#runAhead(async () => {
      const leapMs = ms - PRESENT_MS - STEPWISE_MS;
      if (leapMs <= 0) {
        await this.#time.advance(ms);
        return;
      }
      await this.#time.advance(PRESENT_MS);
      this.#time.nowMs += leapMs;
      await this.#time.advance(STEPWISE_MS);
    });
  }

  /**
   * Advances time until the condition holds, for a minute at most. Time also advances while the condition is evaluated.
   */
  until(condition: () => boolean | Promise<boolean>, what: string): Promise<void> {
    return this.#runAhead(async () => {
      const untilMs = this.#time.nowMs + TIMEOUT_MS;
      const advance = async (ms: number): Promise<void> => {
        if (this.#time.nowMs > untilMs)
          throw new Error(`logdrive/testing timed out after a simulated minute while waiting until ${what}`);
        await this.#time.advance(ms);
      };
      for (let isReached = false; !isReached;) {
        let isAnswered = false;
        const answer = Promise.resolve(condition()).finally(() => {
          isAnswered = true;
        });
        // Another error may come first.
        answer.catch(() => undefined);
        for (let stepMs = 0; !isAnswered; stepMs = STEP_MS) await advance(stepMs);
        isReached = await answer;
        if (!isReached) await advance(STEP_MS);
      }
    });
  }

  /** Stops all timers. */
  stop(): void {
    this.#isStopped = true;
    this.#wakeUp?.cancel();
  }

  async #runAhead(move: () => Promise<void>): Promise<void> {
    const moved = this.#moves.then(async () => {
      void this.nowMs;
      this.#isAhead = true;
      this.#isMoving = true;
      try {
        await move();
      } finally {
        this.#isAhead = false;
        this.#isMoving = false;
        this.#aheadMs = this.#time.nowMs - monotonicMs();
      }
    });
    this.#moves = moved.catch(() => undefined);
    try {
      await moved;
    } finally {
      // The delay of the wake-up was computed before time was advanced.
      this.#wakeUp?.cancel();
      this.#wakeUp = undefined;
      this.#wakeAt(this.#time.nextDueMs);
    }
  }

  /** Schedules a wake-up for the next due time. */
  #wakeAt(dueMs: number | undefined): void {
    if (dueMs === undefined || this.#isStopped || this.#isMoving) return;
    if (this.#wakeUp !== undefined) {
      if (this.#wakeUp.dueMs <= dueMs) return;
      this.#wakeUp.cancel();
    }
    const run = (): void => {
      this.#wakeUp = undefined;
      this.#moves = this.#moves.then(() => this.#catchUp());
    };
    const delayMs = dueMs - this.nowMs;
    if (delayMs < TIMER_MS_MIN) {
      const immediate = setImmediate(run);
      this.#wakeUp = { dueMs, cancel: () => clearImmediate(immediate) };
      return;
    }
    // unref(): a broker that was not stopped must not keep the process alive.
    const timer = setTimeout(run, Math.min(delayMs, PLATFORM_DELAY_MS_MAX)).unref();
    this.#wakeUp = { dueMs, cancel: () => clearTimeout(timer) };
  }

  async #catchUp(): Promise<void> {
    void this.nowMs;
    this.#isMoving = true;
    try {
      await this.#time.advance(0);
    } finally {
      this.#isMoving = false;
    }
    this.#wakeAt(this.#time.nextDueMs);
  }
}
