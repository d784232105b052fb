/** Measures the rate of an event over the last 5 to 10 seconds. */
const SPAN_MS = 5_000;

export class Meter {
  #sinceMs: number;
  #count = 0;
  /** The count and the length of the previous span. */
  #before = { count: 0, ms: 0 };

  constructor(nowMs: number) {
    this.#sinceMs = nowMs;
  }

  add(count: number): void {
    this.#count += count;
  }

  /** Must be called more often than every SPAN_MS. */
  tick(nowMs: number): void {
    const ms = nowMs - this.#sinceMs;
    if (ms < SPAN_MS) return;
    this.#before = { count: this.#count, ms };
    this.#count = 0;
    this.#sinceMs = nowMs;
  }

  perSecond(nowMs: number): number {
    const { count, ms } = this.#before;
    const spanMs = ms + nowMs - this.#sinceMs;
    return spanMs === 0 ? 0 : (1_000 * (count + this.#count)) / spanMs;
  }
}
