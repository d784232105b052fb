/** Limits log lines whose cause can recur: a window admits each key once, and at most a hundred keys. */

const KEYS_PER_WINDOW = 100;

export class RepeatFilter {
  readonly #windowMs: number;
  readonly #admitted = new Set<string>();
  #windowEndMs = Number.NEGATIVE_INFINITY;

  constructor(windowMs: number) {
    this.#windowMs = windowMs;
  }

  /** @param nowMs The monotonic time. */
  admit(key: string, nowMs: number): boolean {
    if (nowMs >= this.#windowEndMs) {
      this.#admitted.clear();
      this.#windowEndMs = nowMs + this.#windowMs;
    }
    if (this.#admitted.has(key) || this.#admitted.size >= KEYS_PER_WINDOW) return false;
    this.#admitted.add(key);
    return true;
  }
}
