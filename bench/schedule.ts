/**
 * Starts operations at a fixed rate, even if earlier ones have not ended. Durations are measured from the planned
 * start, so that a stall affects all waiting operations (no coordinated omission).
 */

export class Schedule {
  readonly #perSecond: number;
  readonly #isRandom: boolean;
  #beginMs = 0;
  /** The planned starts of a random schedule, in mean gaps after its beginning. */
  #starts: Float64Array | undefined;

  /** @param gaps 'random': operations start independently of each other, as a Poisson process. */
  constructor(perSecond: number, gaps: 'even' | 'random' = 'even') {
    this.#perSecond = perSecond;
    this.#isRandom = gaps === 'random';
  }

  /** Planned start of operation n, on the clock of performance.now(). Only valid after run() was called. */
  dueMs(n: number): number {
    return this.#beginMs + ((this.#starts?.[n] ?? n) * 1_000) / this.#perSecond;
  }

  /** @returns the duration of each operation in ms. @throws the first error after all operations have ended. */
  async run(count: number, work: (n: number) => Promise<unknown>): Promise<Float64Array> {
    const tookMs = new Float64Array(count);
    const failures: unknown[] = [];
    let open = count;
    let start = 0;
    if (this.#isRandom)
      this.#starts = Float64Array.from({ length: count }, () => (start -= Math.log(1 - Math.random())));
    this.#beginMs = performance.now();
    await new Promise<void>((resolve) => {
      const ended = (): void => {
        open--;
        if (open === 0) resolve();
      };
      const begin = (n: number): void => {
        work(n)
          .then(
            () => {
              tookMs[n] = performance.now() - this.dueMs(n);
            },
            (error: unknown) => failures.push(error),
          )
          .finally(ended);
      };
      let begun = 0;
      const beginDue = (): void => {
        while (begun < count && this.dueMs(begun) <= performance.now()) begin(begun++);
        if (begun < count) setTimeout(beginDue, Math.max(0, this.dueMs(begun) - performance.now()));
      };
      beginDue();
    });
    if (failures.length > 0) throw new Error(`${failures.length} of ${count} failed`, { cause: failures[0] });
    return tookMs;
  }
}
