/**
 * Limits the rate of the zeros that are written ahead of frames (preallocation.ts). They shorten the flushes of a calm
 * node, but double the bytes of a busy node, whose volume then reaches its limit at half the load.
 */
import type { ByteCount, Ms } from '../types.ts';

const BYTES_PER_MS: ByteCount = (2 * 1024 * 1024) / 1_000;
const BURST_MS: Ms = 1_000;

interface Clock {
  monotonicMs(): Ms;
}

/** The journal has a budget of its own, so that busy segments do not slow the small appends of other logs. */
export type ZeroBudgets = Readonly<Record<'segments' | 'journal', ZeroBudget>>;

export function zeroBudgets(clock: Clock): ZeroBudgets {
  return { segments: new ZeroBudget(clock), journal: new ZeroBudget(clock) };
}

export class ZeroBudget {
  readonly #clock: Clock;
  #spentUntilMs: Ms = Number.NEGATIVE_INFINITY;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** @returns whether the bytes may be written now. */
  take(bytes: ByteCount): boolean {
    const nowMs = this.#clock.monotonicMs();
    if (this.#spentUntilMs > nowMs + BURST_MS) return false;
    this.#spentUntilMs = Math.max(this.#spentUntilMs, nowMs) + bytes / BYTES_PER_MS;
    return true;
  }
}
