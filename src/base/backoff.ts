/** Exponential backoff. */
import type { Random } from './env.ts';

/** The delay for a caller that counts its own retries: `minMs` for retry 0, then growing up to `maxMs`. */
export function backoffMs(minMs: number, maxMs: number, retry: number, factor = 2): number {
  // The power is kept finite, because zero times infinity is NaN.
  return Math.min(maxMs, minMs * Math.min(factor ** retry, Number.MAX_VALUE));
}

export interface BackoffShape {
  /** The growth from one delay to the next. The default is 2. */
  readonly factor?: number;
  /** Adds full jitter: each delay is random, from 0 to what it would be without jitter. */
  readonly random?: Random;
}

export class Backoff {
  readonly #minMs: number;
  readonly #maxMs: number;
  readonly #shape: BackoffShape;
  #retries = 0;

  constructor(minMs: number, maxMs: number, shape: BackoffShape = {}) {
    this.#minMs = minMs;
    this.#maxMs = maxMs;
    this.#shape = shape;
  }

  /** Returns the delay before the next attempt. It is at least `atLeastMs`, such as a server's retryAfterMs. */
  next(atLeastMs = 0): number {
    const { factor, random } = this.#shape;
    const boundMs = backoffMs(this.#minMs, this.#maxMs, this.#retries++, factor);
    return Math.max(atLeastMs, (random?.next() ?? 1) * boundMs);
  }

  /** Starts again at `minMs`, after a success. */
  reset(): void {
    this.#retries = 0;
  }
}
