/** Exponential backoff without jitter, for retries within a node. Clients have their own, with jitter. */
export class Backoff {
  readonly #minMs: number;
  readonly #maxMs: number;
  #nextMs: number;

  constructor(minMs: number, maxMs: number) {
    this.#minMs = minMs;
    this.#maxMs = maxMs;
    this.#nextMs = minMs;
  }

  /** Returns the delay before the next attempt: `minMs` first, then twice the last one, up to `maxMs`. */
  next(): number {
    const delayMs = this.#nextMs;
    this.#nextMs = Math.min(2 * delayMs, this.#maxMs);
    return delayMs;
  }

  /** Starts again at `minMs`, after a success. */
  reset(): void {
    this.#nextMs = this.#minMs;
  }
}
