/**
 * The wall clock of the processes that have schedules. A period passes on it within seconds, so that runs are
 * due, late and missed within one simulation. Schedules never compare it with the clocks of the nodes.
 */
import type { PlatformChange } from '../clients/client-world.ts';
import { EPOCH_MS } from '../world/process.ts';
import type { Scheduler } from '../world/scheduler.ts';

const SPEED = 120;
/** The simulated time that a given period takes, unless it is shorter. */
const PERIOD_TAKES_MS = 2_000;

export class FastClock {
  readonly #scheduler: Scheduler;
  #speed: number;
  #offsetMs = EPOCH_MS;

  /** @param periodMs The period of the schedules, if it is not a few minutes. */
  constructor(scheduler: Scheduler, periodMs?: number) {
    this.#speed = periodMs === undefined ? SPEED : Math.max(1, periodMs / PERIOD_TAKES_MS);
    this.#scheduler = scheduler;
  }

  nowMs(): number {
    return Math.floor(this.#offsetMs + this.#scheduler.nowMs * this.#speed);
  }

  /** Sets the clock, which runs at normal speed from now on. Its timers stay fast, so processes notice soon. */
  slowDownAt(nowMs: number): void {
    this.#speed = 1;
    this.#offsetMs = nowMs - this.#scheduler.nowMs;
  }

  readonly platform: PlatformChange = ({ env: { clock, timers } }) => ({
    clock: { nowMs: () => this.nowMs(), monotonicMs: () => clock.monotonicMs() },
    wallTimers: { after: (delayMs, fn) => timers.after(delayMs / SPEED, () => void fn()) },
  });
}
