/** Bounds the total cost of concurrent work. Work starts in the order of its arrival. */
import { Fifo } from '../../base/fifo.ts';

export class Allowance {
  readonly #max: number;
  readonly #waiting = new Fifo<{ readonly cost: number; start(): void }>();
  #used = 0;

  constructor(max: number) {
    this.#max = max;
  }

  /** Work that costs more than the maximum runs alone. */
  async spend<T>(cost: number, work: () => Promise<T>): Promise<T> {
    await new Promise<void>((start) => {
      this.#waiting.push({ cost, start });
      this.#startNext();
    });
    try {
      return await work();
    } finally {
      this.#used -= cost;
      this.#startNext();
    }
  }

  #startNext(): void {
    for (let next = this.#waiting.peek(); next !== undefined; next = this.#waiting.peek()) {
      if (this.#used > 0 && this.#used + next.cost > this.#max) return;
      this.#used += next.cost;
      this.#waiting.shift();
      next.start();
    }
  }
}
