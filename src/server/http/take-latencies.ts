/** A latency is remembered for at least this long. */
const WINDOW_MS = 10_000;

/** The longest recent latency of each partition's take calls. It tells a slow partition from a leaderless one. */
export class TakeLatencies {
  #current = new Map<string, number>();
  #previous = new Map<string, number>();
  #windowEndMs = 0;

  record(topicId: number, partition: number, latencyMs: number, nowMs: number): void {
    if (nowMs >= this.#windowEndMs) {
      this.#previous = this.#current;
      this.#current = new Map();
      this.#windowEndMs = nowMs + WINDOW_MS;
    }
    const key = `${topicId}-${partition}`;
    this.#current.set(key, Math.max(latencyMs, this.#current.get(key) ?? 0));
  }

  longestMs(topicId: number, partition: number): number {
    const key = `${topicId}-${partition}`;
    return Math.max(this.#current.get(key) ?? 0, this.#previous.get(key) ?? 0);
  }
}
