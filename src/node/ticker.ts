/**
 * The one tick of a node, and what happens after a pause of the process (R24). A process that was stopped or got no
 * processor time wakes up with overdue timers, and with sockets full of messages that came meanwhile. These messages
 * must be handled first. So the overdue tick waits until the sockets are read, and only then do the partitions learn
 * how long the pause was. A leader steps down if it was an election timeout. Missed ticks are not made up.
 *
 * Waking the process costs more than an idle tick. So the ticker sleeps through the ticks in which nothing can happen,
 * and only counts them. It does so before the next tick, and before any input that depends on the count, so that
 * timeouts expire at the same tick as without the sleep.
 */
import type { TimerHandle } from '../base/env.ts';
import type { BrokerDependencies, BrokerOptions } from './options.ts';

/** A process with too little processor time pauses many times per second, so it is reported at most this often. */
const REPORT_EVERY_MS = 10_000;
/** The longest sleep. Periodic work that is due by the clock starts at most this late. */
const SLEEP_MS_MAX = 100;

type TickerDependencies = Pick<BrokerDependencies, 'env' | 'metrics' | 'onTickDelay'>;

export interface TickerEvents {
  onTick(): void;
  /** This many ticks were missed. Everything received meanwhile has been handled. */
  onStall(ticks: number): void;
  /** How many of the next ticks need only be counted, unless wake() is called. Asked after each tick. */
  idleTicks(): number;
  /** This many of those ticks have passed. */
  onIdle(ticks: number): void;
}

export class Ticker {
  readonly #dependencies: TickerDependencies;
  readonly #events: TickerEvents;
  readonly #tickMs: number;
  /** The number of missed ticks that counts as a pause. It is less than any other node tolerates. */
  readonly #budgetTicks: number;
  /** The time of the last tick, which may have been an idle one. */
  #lastMs = 0;
  /** The idle ticks between the last tick and the timer. */
  #idleTicks = 0;
  /** The period of the timer, in ticks. Undefined: it fires only once. */
  #periodTicks: number | undefined;
  /** Pauses since the last report. */
  #unreported = { times: 0, longestMs: 0 };
  #reportedMs = Number.NEGATIVE_INFINITY;
  #timer: TimerHandle | undefined;

  constructor(
    { tickMs, timing }: Pick<BrokerOptions, 'tickMs' | 'timing'>,
    dependencies: TickerDependencies,
    events: TickerEvents,
  ) {
    this.#dependencies = dependencies;
    this.#events = events;
    this.#tickMs = tickMs;
    this.#budgetTicks = Math.ceil(timing.electionTicksMin / 2);
  }

  start(): void {
    this.#lastMs = this.#dependencies.env.clock.monotonicMs();
    this.#setPeriod(1);
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#idleTicks = 0;
  }

  /** Counts the idle ticks that have passed. */
  catchUp(): void {
    if (this.#idleTicks === 0) return;
    const elapsedMs = this.#dependencies.env.clock.monotonicMs() - this.#lastMs;
    this.#countIdle(Math.min(Math.floor(elapsedMs / this.#tickMs), this.#idleTicks));
  }

  /** Ends a sleep, because the next tick has work to do. */
  wake(): void {
    this.catchUp();
    if (this.#idleTicks === 0) return;
    const { clock, timers } = this.#dependencies.env;
    this.stop();
    this.#periodTicks = undefined;
    this.#timer = timers.after(Math.max(0, this.#lastMs + this.#tickMs - clock.monotonicMs()), () => this.#tick());
  }

  #countIdle(ticks: number): void {
    if (ticks <= 0) return;
    this.#idleTicks -= ticks;
    this.#lastMs += ticks * this.#tickMs;
    this.#events.onIdle(ticks);
  }

  #setPeriod(ticks: number): void {
    if (ticks !== this.#periodTicks) {
      this.#timer?.cancel();
      this.#timer = this.#dependencies.env.timers.every(ticks * this.#tickMs, () => this.#tick());
    }
    this.#periodTicks = ticks;
    this.#idleTicks = ticks - 1;
  }

  #tick(): void {
    const { env, metrics, onTickDelay } = this.#dependencies;
    this.#countIdle(this.#idleTicks);
    const nowMs = env.clock.monotonicMs();
    const missed = Math.floor((nowMs - this.#lastMs) / this.#tickMs) - 1;
    onTickDelay?.(nowMs - this.#lastMs - this.#tickMs);
    this.#lastMs = nowMs;
    if (missed < this.#budgetTicks) {
      this.#events.onTick();
      // A sleep would hide a part of the next delay, from which a busy node decides to shed load.
      const idleTicksMax = missed > 0 ? 0 : Math.floor(SLEEP_MS_MAX / this.#tickMs) - 1;
      const idleTicks = Math.min(this.#events.idleTicks(), idleTicksMax);
      if (this.#timer !== undefined) this.#setPeriod(1 + Math.max(0, idleTicks));
      return;
    }
    this.#setPeriod(1);
    metrics.add('logdrive_stalls_total');
    this.#report(nowMs, missed * this.#tickMs);
    // By the end of this event-loop tick, the waiting input has been handled.
    env.timers.soon(() => {
      if (this.#timer === undefined) return;
      this.#events.onStall(missed);
      // Without this, a process that is always late would never send, elect or maintain anything.
      this.#events.onTick();
    });
  }

  #report(nowMs: number, stalledMs: number): void {
    this.#unreported.times += 1;
    this.#unreported.longestMs = Math.max(this.#unreported.longestMs, stalledMs);
    if (nowMs - this.#reportedMs < REPORT_EVERY_MS) return;
    const { times, longestMs } = this.#unreported;
    this.#dependencies.env.logger.warn({ stalledMs: longestMs, times }, 'the process was paused');
    this.#reportedMs = nowMs;
    this.#unreported = { times: 0, longestMs: 0 };
  }
}
