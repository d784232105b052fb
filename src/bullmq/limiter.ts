/**
 * Rate limits. BullMQ allows `max` starts at once in a window that begins with the first of them, whereas the node
 * would space them evenly. So the workers count their starts in a cell, which never has fewer than have happened.
 *
 * Writers of the cell conflict, and readers do not. So a busy process counts some *spare* starts in advance, and only
 * reads the cell while they last. It returns them when it becomes idle.
 */
import type { RateLimiterOptions } from 'bullmq';
import type { Cells } from './cells.ts';
import type { Notice } from './notices.ts';
import { durationOf, numberOf } from './numbers.ts';
import { type Report, type Timer, timers } from './timing.ts';
import { Turns } from './turns.ts';

/** A number of starts in the window that ends at a time. */
export interface Starts {
  readonly untilMs: number;
  readonly starts: number;
}

/** The part that this process has in a window, since it was last idle. */
interface Share {
  readonly untilMs: number;
  readonly used: number;
  readonly spare: number;
}

const WINDOW = 'limiter';
/** What getRateLimitTtl() returns without a window. */
const NO_WINDOW = -2;
const NO_SHARE: Share = { untilMs: 0, used: 0, spare: 0 };
/** Spare starts are at most this part of those that remain, and no more than the process has used. */
const SPARE_PART = 1 / 16;
const IDLE_MS = 100;

/** The queue's global limit takes precedence over the worker's. A window always has room for its first start. */
export function limitOf({ meta }: Notice, own?: RateLimiterOptions): RateLimiterOptions | undefined {
  const given = meta?.max === undefined ? own : meta;
  const max = numberOf(given?.max);
  if (max === undefined) return undefined;
  return { max: Math.max(1, Math.ceil(max)), duration: durationOf('duration', numberOf(given?.duration)) };
}

export class Limiter {
  readonly #cells: Cells;
  readonly #report: Report;
  readonly #turns = new Turns();
  #share = NO_SHARE;
  #idleTimer: Timer | undefined;

  constructor(cells: Cells, report: Report) {
    this.#cells = cells;
    this.#report = report;
  }

  get hasSpare(): boolean {
    return this.#share.spare > 0;
  }

  /** Counts as many of the wanted starts as the limit allows. Calls that wait together share an update. */
  async admit(limit: RateLimiterOptions, wanted: number): Promise<Starts> {
    const [counted] = await this.#turns.share(WINDOW, JSON.stringify(limit), wanted, (all) =>
      this.#count(
        limit,
        all.reduce((sum, one) => sum + one),
      ),
    );
    const starts = Math.min(wanted, counted.unassigned);
    counted.unassigned -= starts;
    return { untilMs: counted.untilMs, starts };
  }

  /** Takes back a start that was admitted in this window, but has not happened. */
  refund(untilMs: number): void {
    this.#turns.share(WINDOW, String(untilMs), 1, ({ length }) => this.#subtract(untilMs, length)).catch(this.#report);
  }

  /** Returns the spare starts. A failure is reported, not thrown. */
  flush(): Promise<void> {
    const returning = this.#turns.run(WINDOW, async () => {
      const { untilMs, spare } = this.#takeShare();
      if (spare > 0) await this.#subtract(untilMs, spare);
    });
    return returning.catch(this.#report);
  }

  /** The time until the window ends, or 0 if it has fewer than `max` starts. */
  async limitedMs(max?: number): Promise<number> {
    const [window] = await this.#turns.share('reads', '', undefined, () => this.#cells.get<Starts>(WINDOW));
    const { untilMs = 0, starts = 0 } = window ?? {};
    const leftMs = untilMs - Date.now();
    if (!max) return leftMs > 0 ? leftMs : NO_WINDOW;
    return starts >= max ? Math.max(0, leftMs) : 0;
  }

  async exhaust(forMs: number): Promise<void> {
    await this.#cells.update<Starts>(WINDOW, () => ({ untilMs: Date.now() + forMs, starts: Number.MAX_SAFE_INTEGER }));
  }

  /** @returns the number of windows that were ended. */
  async reset(): Promise<number> {
    const wasOpen = (await this.limitedMs()) > 0;
    await this.#cells.update(WINDOW, () => undefined);
    return Number(wasOpen);
  }

  async #count(
    { max, duration }: RateLimiterOptions,
    wanted: number,
  ): Promise<{ untilMs: number; unassigned: number }> {
    const before = this.#takeShare();
    let [share, admitted] = [NO_SHARE, 0];
    await this.#cells.update<Starts>(WINDOW, (old) => {
      const nowMs = Date.now();
      const { untilMs, starts } = old && old.untilMs > nowMs ? old : { untilMs: nowMs + duration, starts: 0 };
      const own = before.untilMs === untilMs ? before : NO_SHARE;
      const room = Math.max(0, max - starts + own.spare);
      admitted = Math.min(wanted, room);
      const spare =
        own.spare > wanted
          ? Math.min(own.spare, room) - admitted
          : Math.min(own.used, Math.floor((room - admitted) * SPARE_PART));
      share = { untilMs, used: own.used + admitted, spare };
      return { untilMs, starts: starts - own.spare + admitted + spare };
    });
    this.#share = share;
    this.#idleTimer = timers.after(IDLE_MS, () => void this.flush());
    return { untilMs: share.untilMs, unassigned: admitted };
  }

  /** The outcome of a failed update is unknown, so the process has no spare starts afterward. */
  #takeShare(): Share {
    const share = this.#share;
    this.#share = NO_SHARE;
    this.#idleTimer?.cancel();
    return share;
  }

  async #subtract(untilMs: number, count: number): Promise<void> {
    await this.#cells.update<Starts>(WINDOW, (old) =>
      old?.untilMs === untilMs ? { untilMs, starts: old.starts - count } : old,
    );
  }
}
