/**
 * The one tick of a node, and what happens after a pause of the process (R24). A process that was stopped or got no
 * processor time wakes up with overdue timers, and with sockets full of messages that came meanwhile. These messages
 * must be handled first. So the overdue tick waits until the sockets are read, and only then do the partitions learn
 * how long the pause was. A leader steps down if it was an election timeout. Missed ticks are not made up.
 */
import type { TimerHandle } from '../base/env.ts';
import type { BrokerDependencies, BrokerOptions } from './options.ts';

/** A process with too little processor time pauses many times per second, so it is reported at most this often. */
const REPORT_EVERY_MS = 10_000;

export interface TickerEvents {
  onTick(): void;
  /** This many ticks were missed. Everything received meanwhile has been handled. */
  onStall(ticks: number): void;
}

export class Ticker {
  readonly #dependencies: Pick<BrokerDependencies, 'env' | 'metrics'>;
  readonly #events: TickerEvents;
  readonly #tickMs: number;
  /** The number of missed ticks that counts as a pause. It is less than any other node tolerates. */
  readonly #budgetTicks: number;
  #lastMs = 0;
  /** Pauses since the last report. */
  #unreported = { times: 0, longestMs: 0 };
  #reportedMs = Number.NEGATIVE_INFINITY;
  #timer: TimerHandle | undefined;

  constructor(
    { tickMs, timing }: Pick<BrokerOptions, 'tickMs' | 'timing'>,
    dependencies: Pick<BrokerDependencies, 'env' | 'metrics'>,
    events: TickerEvents,
  ) {
    this.#dependencies = dependencies;
    this.#events = events;
    this.#tickMs = tickMs;
    this.#budgetTicks = Math.ceil(timing.electionTicksMin / 2);
  }

  start(): void {
    const { env } = this.#dependencies;
    this.#lastMs = env.clock.monotonicMs();
    this.#timer = env.timers.every(this.#tickMs, () => this.#tick());
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  #tick(): void {
    const { env, metrics } = this.#dependencies;
    const nowMs = env.clock.monotonicMs();
    const missed = Math.floor((nowMs - this.#lastMs) / this.#tickMs) - 1;
    this.#lastMs = nowMs;
    if (missed < this.#budgetTicks) {
      this.#events.onTick();
      return;
    }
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
