/**
 * The rate limit of a queue across its partitions. The leader of the first partition allocates one time slot per job,
 * and each partition requests a block of slots at a time. Unused slots expire when the next block begins, so an idle
 * queue cannot save up for a burst. Rates below one job per second have their own allocator, in slow-slots.ts.
 *
 * A block can be used late and the next one on time, so a partition also counts its own starts of the last second.
 */
import type { Clock, Timers } from '../../../base/env.ts';
import { sleep } from '../../../base/sleep.ts';

const BLOCK_MS = 100;
const SECOND_MS = 1_000;
/** How often a waiting partition checks whether the rate has changed. At a low rate, a slot can be seconds away. */
const RECHECK_MS = 250;
/** How long a worker's request waits for the allocator, which may be unreachable. */
const ALLOCATOR_MS = 50;
/** The same for a slow rate, whose slots wait for a commit. Such a slot also expires after this long at the latest. */
const SLOW_SLOT_MS = 1_000;

/** Whether the interval between two jobs may outlast an election, so that the last start must be stored. */
export function isSlowRate(ratePerSecond: number | undefined): boolean {
  return ratePerSecond !== undefined && ratePerSecond < 1;
}

export interface Slots {
  /** How many jobs may be dispatched in a block of BLOCK_MS. With 0, the partition asks again after the delay. */
  readonly count: number;
  /** The delay until the block begins. */
  readonly waitMs: number;
  /** Identifies the slot of a slow rate, which is returned if no job uses it. */
  readonly slot?: number | undefined;
}

export class SlotAllocator {
  /** When the next slot is free. */
  #nextMs: number;
  #ratePerSecond = 0;

  /** Skips one block, which an earlier leader may have allocated. */
  constructor(nowMs: number) {
    this.#nextMs = nowMs + BLOCK_MS;
  }

  allocate(ratePerSecond: number, nowMs: number): Slots {
    // Slots that were allocated at another rate are discarded by their holders.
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
  /** Jobs per second, or undefined if there is no limit. */
  rate(): number | undefined;
  ask(): Promise<Slots>;
  /** Returns an unused slot of a slow rate to its allocator. */
  returnSlot(slot: number): void;
  /** Called when new slots can be used. */
  onSlots(): void;
}

/** The jobs that a partition has dispatched in the last second. */
class RecentStarts {
  readonly #starts: { readonly atMs: number; count: number }[] = [];
  #count = 0;

  /** When the oldest start stops counting. */
  get nextFreeMs(): number {
    return (this.#starts[0]?.atMs ?? Number.NEGATIVE_INFINITY) + SECOND_MS;
  }

  countAt(nowMs: number): number {
    while (this.#starts.length > 0 && this.nextFreeMs <= nowMs) this.#count -= this.#starts.shift()!.count;
    return this.#count;
  }

  add(count: number, atMs: number): void {
    this.#starts.push({ atMs, count });
    this.#count += count;
  }

  removeLast(): void {
    const last = this.#starts.at(-1);
    if (last === undefined) return;
    this.#count -= 1;
    last.count -= 1;
    if (last.count === 0) this.#starts.pop();
  }
}

export class RateLimit {
  readonly #parts: RateLimitParts;
  readonly #recent = new RecentStarts();
  #count = 0;
  /** How many slots of the current block were used, and when the last one was. */
  #used = 0;
  #usedMs = Number.NEGATIVE_INFINITY;
  /** When the slots expire. A slow slot that has expired has 0. */
  #untilMs = 0;
  #slot: number | undefined;
  #isAsking = false;
  #asking: Promise<void> | undefined;

  constructor(parts: RateLimitParts) {
    this.#parts = parts;
  }

  /** How many jobs may be dispatched now. If none may, it requests slots and calls onSlots() later. */
  get allowed(): number {
    const rate = this.#parts.rate();
    if (rate === undefined) return Number.POSITIVE_INFINITY;
    const nowMs = this.#parts.clock.monotonicMs();
    const hasSlots = this.#count > 0 && nowMs < this.#untilMs;
    const room = Math.ceil(rate) - this.#recent.countAt(nowMs);
    if (hasSlots && room > 0) return Math.min(this.#count, room);
    if (!this.#isAsking) void (hasSlots ? this.#awaitRoom(nowMs) : this.#ask());
    return 0;
  }

  /** Whether a dispatch waits for its time slot. Unlike `allowed`, this requests none. */
  get isWaiting(): boolean {
    return this.#isAsking && this.#parts.rate() !== undefined;
  }

  /** Set for a short time after slots were requested. When it resolves, those that are free now can be used. */
  get asking(): Promise<void> | undefined {
    return this.#asking;
  }

  /** The current slot of a slow rate. See Slots.slot. */
  get slot(): number | undefined {
    return this.#slot;
  }

  use(count: number): void {
    if (this.#count <= 0) return;
    this.#count -= count;
    this.#used += count;
    this.#usedMs = this.#parts.clock.monotonicMs();
    if (count > 0) this.#recent.add(count, this.#usedMs);
  }

  /**
   * Takes back the slot of a job that has not started.
   * @param slot The value of `slot` at its dispatch. Any later slow slot belongs to another job.
   */
  refund(slot: number | undefined): void {
    if (this.#used === 0 || slot !== this.#slot) return;
    this.#count += 1;
    this.#used -= 1;
    this.#recent.removeLast();
    this.#usedMs = Number.NEGATIVE_INFINITY;
    if (slot !== undefined && this.#untilMs === 0) this.#expire(slot);
  }

  /** Ends the validity of a slow slot, and returns it unless a job has it. */
  #expire(slot: number): void {
    if (slot !== this.#slot) return;
    this.#untilMs = 0;
    if (this.#count <= 0) return;
    this.#count = 0;
    this.#parts.returnSlot(slot);
  }

  async #awaitRoom(nowMs: number): Promise<void> {
    this.#isAsking = true;
    await sleep(this.#parts.timers, Math.ceil(this.#recent.nextFreeMs - nowMs));
    this.#isAsking = false;
    this.#parts.onSlots();
  }

  async #ask(): Promise<void> {
    const { clock, timers, rate, ask, onSlots } = this.#parts;
    this.#isAsking = true;
    const asked = rate();
    const isSlow = isSlowRate(asked);
    const endWait = this.#beginWait(isSlow ? SLOW_SLOT_MS : ALLOCATOR_MS);
    const { count, waitMs, slot } = await ask();
    endWait();
    const stepMs = 1_000 / (asked ?? 1);
    const beginMs = clock.monotonicMs() + waitMs;
    // A slot that was used late delays the next one, so that jobs stay evenly spaced.
    const spacingMs = isSlow ? 0 : stepMs - BLOCK_MS;
    const leftMs = (): number => Math.max(beginMs, this.#usedMs + spacingMs) - clock.monotonicMs();
    while (leftMs() > 0 && rate() === asked) await sleep(timers, Math.ceil(Math.min(leftMs(), RECHECK_MS)));
    // Until a new slot is granted, the last one can still be refunded.
    if (count > 0) {
      this.#count = rate() === asked ? count : 0;
      this.#used = 0;
      this.#slot = slot;
      const validMs = isSlow ? Math.min(SLOW_SLOT_MS, stepMs / 10) : stepMs;
      this.#untilMs = Math.max(beginMs + validMs, clock.monotonicMs() + BLOCK_MS);
    }
    if (slot !== undefined) timers.after(Math.ceil(this.#untilMs - clock.monotonicMs()), () => this.#expire(slot));
    this.#isAsking = false;
    onSlots();
  }

  /** Sets `asking`. @returns a function that resolves it early. */
  #beginWait(waitMs: number): () => void {
    let resolve: () => void;
    this.#asking = new Promise((resolver) => {
      resolve = resolver;
    });
    const end = (): void => {
      timer.cancel();
      this.#asking = undefined;
      resolve();
    };
    const timer = this.#parts.timers.after(waitMs, end);
    return end;
  }
}
