/**
 * The wall clock of a node, checked against the others. Append times, retention by age and the removal of tombstones
 * depend on it, and a clock that is days ahead for some seconds would remove days of records on every replica.
 *
 * - Nodes send each other their time. A node whose clock is far from that of a majority uses theirs.
 * - A majority needs three clocks. With fewer, removal by age uses the slower clock.
 * - A clock that jumps ahead while the node runs is not used for removal by age until the jump has lasted an hour.
 * - Without a majority, a clock that leaps ahead by more than a year is not used at all until the leap has lasted an
 *   hour. Append times never go back, so later records would keep the wrong time for years. Shorter leaps are right: a
 *   machine was off or paused. Ignoring one would give records an old time, by which retention removes them too early.
 *
 * Other nodes' clocks are kept as differences to this node's monotonic clock, which does not jump.
 */
import type { Clock, Logger } from '../base/env.ts';
import { HeldClock } from './held-clock.ts';

/** Clocks this far apart count as equal. A reading is late by the time that it traveled, up to two seconds. */
export const CLOCK_TOLERANCE_MS = 10_000;
/** A step ahead by more than this is a jump. */
export const CLOCK_JUMP_MS = 60_000;
/** A step ahead by more than this is probably a mistake, not a correction after a pause. */
const CLOCK_LEAP_MS = 365 * 24 * 3_600_000;
/** Machines without a battery start with a time before this version existed. */
const CLOCK_SET_MS = Date.UTC(2026, 0);
/** How long a forward jump must last before the new time is used to remove records. */
export const CLOCK_HOLD_MS = 3_600_000;
/** How long the last reading of a node that is down stays in use. */
const READING_MS = 3_600_000;

interface Reading {
  /** The node's wall clock minus this node's monotonic clock. */
  readonly aheadMs: number;
  readonly takenMs: number;
}

export class ClusterClock implements Clock {
  readonly #own: Clock;
  readonly #logger: Logger;
  readonly #readings = new Map<string, Reading>();
  /** The `aheadMs` of the other nodes, ascending. */
  #others: readonly number[] = [];
  #isOutvoted = false;
  /** The clock that is used while there is no majority. */
  readonly #alone: HeldClock;
  readonly #removal: HeldClock;
  /** The clock that decides whether stored records are too old. */
  readonly forRemoval: Clock = { nowMs: () => this.#removalMs(), monotonicMs: () => this.monotonicMs() };

  constructor(own: Clock, logger: Logger, holdMs: number = CLOCK_HOLD_MS) {
    this.#own = own;
    this.#logger = logger;
    const report = (text: string) => (jumpMs: number) =>
      logger.warn({ jumpSeconds: Math.round(jumpMs / 1_000), holdSeconds: holdMs / 1_000 }, text);
    this.#alone = new HeldClock(own, {
      jumpMs: CLOCK_LEAP_MS,
      holdMs,
      earliestMs: CLOCK_SET_MS,
      onJump: report('the clock of this node leapt ahead by years: the node ignores the new time for a while'),
    });
    this.#removal = new HeldClock(own, {
      jumpMs: CLOCK_JUMP_MS,
      holdMs,
      earliestMs: 0,
      onJump: report('the clock of this node jumped ahead: retention ignores the new time for a while'),
    });
  }

  monotonicMs(): number {
    return this.#own.monotonicMs();
  }

  /** This node's time, or that of a majority of the nodes when the two are far apart. */
  nowMs(): number {
    const ownMs = this.#own.nowMs();
    const monotonicMs = this.#own.monotonicMs();
    if (this.#others.length < this.#majority) {
      return Math.round(monotonicMs + this.#alone.hold(ownMs - monotonicMs));
    }
    const agreedMs = this.#agreedMs(ownMs, monotonicMs);
    this.#alone.follow(agreedMs - monotonicMs);
    return agreedMs;
  }

  #agreedMs(ownMs: number, monotonicMs: number): number {
    const count = this.#others.length;
    const latestMs = monotonicMs + this.#others[this.#majority - 1]!;
    const earliestMs = monotonicMs + this.#others[count - this.#majority]!;
    if (ownMs > latestMs + CLOCK_TOLERANCE_MS) return Math.floor(latestMs);
    if (ownMs < earliestMs - CLOCK_TOLERANCE_MS) return Math.floor(earliestMs);
    return ownMs;
  }

  /** How many of the others have to agree. */
  get #majority(): number {
    return Math.floor((this.#others.length + 1) / 2) + 1;
  }

  /** What this node reports to the others: its own time, right or wrong. */
  ownMs(): number {
    return this.#own.nowMs();
  }

  /** Another node has just reported its time. */
  learn(node: string, nodeMs: number): void {
    const takenMs = this.#own.monotonicMs();
    this.#readings.set(node, { aheadMs: nodeMs - takenMs, takenMs });
    for (const [id, reading] of this.#readings) {
      if (takenMs - reading.takenMs > READING_MS) this.#readings.delete(id);
    }
    this.#others = [...this.#readings.values()].map(({ aheadMs }) => aheadMs).sort((a, b) => a - b);
    this.#report();
  }

  #report(): void {
    // The clock advances between the two readings.
    const aheadMs = this.#own.nowMs() - this.nowMs();
    const isOutvoted = this.#others.length >= this.#majority && Math.abs(aheadMs) >= CLOCK_TOLERANCE_MS / 2;
    if (isOutvoted === this.#isOutvoted) return;
    this.#isOutvoted = isOutvoted;
    if (!isOutvoted) {
      this.#logger.info({}, 'the clock of this node agrees with the other nodes again');
      return;
    }
    const seconds = Math.round(aheadMs / 1_000);
    this.#logger.warn(
      { aheadSeconds: seconds },
      'the clock of this node differs from those of a majority: using their time until it is correct',
    );
  }

  #removalMs(): number {
    const monotonicMs = this.#own.monotonicMs();
    const aheadMs = this.nowMs() - monotonicMs;
    return Math.floor(monotonicMs + Math.min(this.#removal.hold(aheadMs), this.#otherOfTwo(aheadMs)));
  }

  /** With two clocks, a node cannot determine which one is right. */
  #otherOfTwo(aheadMs: number): number {
    const [other] = this.#others;
    return this.#others.length === 1 && other! < aheadMs - CLOCK_TOLERANCE_MS ? other! : aheadMs;
  }
}
