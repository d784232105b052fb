/** Exponential backoff without jitter. Clients have their own, with jitter. */

/** The delay for a caller that counts its own retries: `minMs` for retry 0, then growing up to `maxMs`. */
export function backoffMs(minMs: number, maxMs: number, retry: number): number {
  // The power is kept finite, because zero times infinity is NaN.
  return Math.min(maxMs, minMs * Math.min(2 ** retry, Number.MAX_VALUE));
}

export class Backoff {
  readonly #minMs: number;
  readonly #maxMs: number;
  #retries = 0;

  constructor(minMs: number, maxMs: number) {
    this.#minMs = minMs;
    this.#maxMs = maxMs;
  }

  /** Returns the delay before the next attempt. */
  next(): number {
    return backoffMs(this.#minMs, this.#maxMs, this.#retries++);
  }

  /** Starts again at `minMs`, after a success. */
  reset(): void {
    this.#retries = 0;
  }
}
