/**
 * The rate of a queue over all its partitions. The leader of the first partition gives out time slots, one for each
 * job; the others fetch those of a block at a time. A slot that is not used in its block is lost, so that an idle queue
 * collects none.
 */
import type { Clock, Timers } from '../../base/env.ts';

const BLOCK_MS = 100;
/** A changed rate counts after that: at a low one, slots are given out for many seconds ahead. */
const LOOK_MS = 250;

export interface Slots {
  /** Jobs that may be given out in a block of BLOCK_MS. */
  readonly count: number;
  /** The block begins after that time. */
  readonly waitMs: number;
}

export class SlotGiver {
  /** When the next slot is free. */
  #nextMs: number;
  #ratePerSecond = 0;

  /** An earlier giver may have given out those of a block. */
  constructor(nowMs: number) {
    this.#nextMs = nowMs + BLOCK_MS;
  }

  give(ratePerSecond: number, nowMs: number): Slots {
    // Nobody uses slots of another rate any more.
    if (ratePerSecond !== this.#ratePerSecond) this.#nextMs = Math.min(this.#nextMs, nowMs + BLOCK_MS);
    this.#ratePerSecond = ratePerSecond;
    const stepMs = 1_000 / ratePerSecond;
    const count = Math.max(1, Math.floor(BLOCK_MS / stepMs));
    const beginMs = Math.max(this.#nextMs, nowMs - BLOCK_MS);
    this.#nextMs = beginMs + count * stepMs;
    return { count, waitMs: Math.max(0, beginMs - nowMs) };
  }
}

export interface RateLimitParts {
  readonly clock: Clock;
  readonly timers: Timers;
  /** Undefined: there is no limit. */
  rate(): number | undefined;
  ask(): Promise<Slots>;
  /** More may be given out. */
  onSlots(): void;
}

export class RateLimit {
  readonly #parts: RateLimitParts;
  #count = 0;
  #untilMs = 0;
  #isAsking = false;

  constructor(parts: RateLimitParts) {
    this.#parts = parts;
  }

  /** How many jobs may be given out now. None: it asks for slots, and reports them. */
  get allowed(): number {
    const { clock, rate } = this.#parts;
    if (rate() === undefined) return Number.POSITIVE_INFINITY;
    if (this.#count > 0 && clock.monotonicMs() < this.#untilMs) return this.#count;
    if (!this.#isAsking) void this.#ask();
    return 0;
  }

  use(count: number): void {
    this.#count -= count;
  }

  async #ask(): Promise<void> {
    const { clock, timers, rate, ask, onSlots } = this.#parts;
    this.#isAsking = true;
    const asked = rate();
    const { count, waitMs } = await ask();
    const beginMs = clock.monotonicMs() + waitMs;
    for (let leftMs = waitMs; leftMs > 0 && rate() === asked; leftMs = beginMs - clock.monotonicMs()) {
      await new Promise<void>((resolve) => timers.after(Math.ceil(Math.min(leftMs, LOOK_MS)), resolve));
    }
    this.#count = rate() === asked ? count : 0;
    this.#untilMs = clock.monotonicMs() + BLOCK_MS;
    this.#isAsking = false;
    onSlots();
  }
}
