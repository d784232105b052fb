/**
 * One simulated process: its clocks, timers, randomness and log. A paused process gets no events until it continues.
 * Then it handles the deferred ones in the order of a real event loop: overdue timers first, and each repeating timer
 * once.
 */
import type { Clock, Env, Logger, Random, TimerHandle, Timers } from '../../../src/base/env.ts';
import { Prng } from '../../raft/support/prng.ts';
import type { EventKind, Scheduler, SimEvent } from './scheduler.ts';

/** Wall-clock time at the start of every run. It is in 2027, because the floor of fencing tokens counts from 2026. */
export const EPOCH_MS = 1_799_792_000_000;
/** How far a fault moves a wall clock from the true time, at most. */
export const CLOCK_ERROR_MS_MAX = 3_600_000;
const LAST_LINES = 40;
/** Some time must pass for every timer, or a deadline that is a rounding error away would never be reached. */
const TIMER_MS_MIN = 0.001;

export interface LogLine {
  readonly level: string;
  readonly message: string;
  readonly fields: object;
}

export type LineListener = (process: SimProcess, line: LogLine) => void;

export class SimProcess {
  readonly name: string;
  /** The number of the process in the run; part of the trace. */
  readonly number: number;
  readonly env: Env;
  readonly scheduler: Scheduler;
  /** The latest log lines, for reports. */
  readonly lines: LogLine[] = [];
  isOver = false;
  /** Called once, when the process ends. */
  onOver: () => void = () => undefined;
  /** The error of the wall clock, ms; it may jump. */
  wallSkewMs = 0;
  /** Local milliseconds in one simulated millisecond. */
  #rate = 1;
  #rateSinceMs = 0;
  #monotonicAtRateMs = 0;
  #pausedUntilMs = 0;
  readonly #backlog: SimEvent[] = [];

  constructor(name: string, number: number, scheduler: Scheduler, seed: number, onLine: LineListener) {
    this.name = name;
    this.number = number;
    this.scheduler = scheduler;
    this.#rateSinceMs = scheduler.nowMs;
    this.#monotonicAtRateMs = scheduler.nowMs;
    this.env = { clock: this.#clock(), timers: this.#timers(), random: randomOf(seed), logger: this.#logger(onLine) };
  }

  /** Ends the process as SIGKILL does. */
  end(): void {
    if (this.isOver) return;
    this.isOver = true;
    this.onOver();
  }

  /** Runs `fn` in this process after `delayMs` of simulated time, unless the process has ended by then. */
  in(delayMs: number, kind: EventKind, fn: () => void): SimEvent {
    return this.scheduler.in(delayMs, kind, this, fn);
  }

  set rate(rate: number) {
    this.#monotonicAtRateMs = this.#monotonicMs();
    this.#rateSinceMs = this.scheduler.nowMs;
    this.#rate = rate;
  }

  /** Pauses the process; its clocks continue. */
  pause(forMs: number): void {
    const untilMs = this.scheduler.nowMs + forMs;
    if (untilMs <= this.#pausedUntilMs) return;
    this.#pausedUntilMs = untilMs;
    this.scheduler.in(forMs, 'world', undefined, () => this.#release(untilMs));
  }

  get isPaused(): boolean {
    return this.scheduler.nowMs < this.#pausedUntilMs;
  }

  /** Whether the process is paused. The event is then deferred. */
  defers(event: SimEvent): boolean {
    if (!this.isPaused) return false;
    this.#backlog.push(event);
    return true;
  }

  #release(untilMs: number): void {
    if (untilMs !== this.#pausedUntilMs || this.isOver) return;
    this.#pausedUntilMs = 0;
    const backlog = this.#backlog.splice(0);
    // The order of libuv: timers before I/O.
    const timers = backlog.filter(({ kind }) => kind === 'timer');
    const others = backlog.filter(({ kind }) => kind !== 'timer');
    for (const event of [...timers, ...others]) this.scheduler.again(event, 0);
  }

  #monotonicMs(): number {
    return this.#monotonicAtRateMs + (this.scheduler.nowMs - this.#rateSinceMs) * this.#rate;
  }

  #clock(): Clock {
    return {
      nowMs: () => EPOCH_MS + Math.floor(this.scheduler.nowMs + this.scheduler.skippedMs + this.wallSkewMs),
      monotonicMs: () => this.#monotonicMs(),
    };
  }

  #timers(): Timers {
    const cancelOf = (event: SimEvent): TimerHandle => ({
      cancel: () => {
        event.isCancelled = true;
      },
    });
    return {
      after: (delayMs, fn) => cancelOf(this.in(Math.max(TIMER_MS_MIN, delayMs / this.#rate), 'timer', fn)),
      every: (periodMs, fn) => {
        const event = this.in(periodMs / this.#rate, 'timer', () => {
          fn();
          if (!event.isCancelled) this.scheduler.again(event, periodMs / this.#rate);
        });
        return cancelOf(event);
      },
      soon: (fn) => void this.in(0, 'timer', fn),
    };
  }

  #logger(onLine: LineListener): Logger {
    const log = (level: string) => (fields: object, message: string) => {
      const line = { level, message, fields };
      this.lines.push(line);
      if (this.lines.length > 2 * LAST_LINES) this.lines.splice(0, LAST_LINES);
      onLine(this, line);
    };
    const logger: Logger = {
      debug: log('debug'),
      info: log('info'),
      warn: log('warn'),
      error: log('error'),
      fatal: log('fatal'),
      child: () => logger,
    };
    return logger;
  }
}

function randomOf(seed: number): Random {
  const random = new Prng(seed);
  return {
    next: () => random.next(),
    bytes: (count) => Uint8Array.from({ length: count }, () => random.below(256)),
  };
}
