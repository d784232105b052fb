/** The number of recent requests in the estimate. */
const SAMPLES = 5;

/** The typical time of a request. It is a median, so an election or a stalled flush does not distort it. */
export class RoundTrip {
  readonly #recentMs: number[] = [];
  #ms = 0;

  /** 0 until the first response. */
  get ms(): number {
    return this.#ms;
  }

  add(tookMs: number): void {
    if (this.#recentMs.push(tookMs) > SAMPLES) this.#recentMs.shift();
    this.#ms = [...this.#recentMs].sort((a, b) => a - b)[(this.#recentMs.length - 1) >> 1]!;
  }
}
