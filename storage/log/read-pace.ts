/**
 * Decides when the main thread may read. A read from the operating system's cache takes a tenth of the trip through the
 * thread pool, but Node.js cannot ask whether bytes are cached. So the reads are measured, and three rules bound the
 * time for which they block appends, heartbeats and votes:
 *
 *   - the pool reads until one of its reads is fast, so a disk that is always slow never blocks the main thread;
 *   - inline reads that wait for the disk spend a credit, which grows by one percent of the elapsed time. When the
 *     credit is spent, the pool reads again;
 *   - inline reads get one time slice of each event-loop tick.
 */
import type { Ms } from '../types.ts';

/** A read of the pool that is this fast allows inline reads. Its time includes the wake-ups of two threads. */
const POOL_READ_MS_MAX: Ms = 2;
/** An inline read that takes longer has waited for the disk. */
const CACHED_READ_MS_MAX: Ms = 0.1;
const CREDIT_MS_MAX: Ms = 20;
const CREDIT_SHARE = 1 / 100;
const SLICE_MS: Ms = 4;

export class ReadPace {
  readonly #timers: { soon(fn: () => void): void };
  #isInline = false;
  /** The time at which the credit was, or will be, zero. */
  #creditSinceMs: Ms = Number.NEGATIVE_INFINITY;
  /** The time slice of this tick, once an inline read has begun it. */
  #slice: { readonly untilMs: Ms; readonly tickEnd: Promise<void> } | undefined;

  constructor(timers: { soon(fn: () => void): void }) {
    this.#timers = timers;
  }

  get isInline(): boolean {
    return this.#isInline;
  }

  /** Returns undefined if an inline read may begin now. Otherwise the caller waits for the result, and asks again. */
  turn(nowMs: Ms): Promise<void> | undefined {
    if (this.#slice !== undefined) return nowMs < this.#slice.untilMs ? undefined : this.#slice.tickEnd;
    const { promise: tickEnd, resolve } = Promise.withResolvers<void>();
    this.#slice = { untilMs: nowMs + SLICE_MS, tickEnd };
    this.#timers.soon(() => {
      this.#slice = undefined;
      resolve();
    });
    return undefined;
  }

  afterPoolRead(tookMs: Ms, nowMs: Ms): void {
    if (tookMs <= POOL_READ_MS_MAX && nowMs > this.#creditSinceMs) this.#isInline = true;
  }

  afterInlineRead(tookMs: Ms, nowMs: Ms): void {
    if (tookMs <= CACHED_READ_MS_MAX) return;
    this.#creditSinceMs = Math.max(this.#creditSinceMs, nowMs - CREDIT_MS_MAX / CREDIT_SHARE) + tookMs / CREDIT_SHARE;
    this.#isInline = nowMs > this.#creditSinceMs;
  }
}
