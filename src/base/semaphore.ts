/** Limits how many tasks run at once. The others start in the order of their calls. Storage has its own. */
import { Fifo } from './fifo.ts';

/** A caller that can stop waiting. */
interface Waiter {
  race(turn: Promise<void>): Promise<void>;
}

export class Semaphore {
  readonly #queued = new Fifo<() => void>();
  #free: number;

  constructor(count: number) {
    this.#free = count;
  }

  /** Runs `task` once a slot is free. @throws the error that stops the waiter meanwhile. */
  async run<T>(task: () => Promise<T>, waiter?: Waiter): Promise<T> {
    if (this.#free > 0) this.#free--;
    else {
      const turn = new Promise<void>((resolve) => this.#queued.push(resolve));
      try {
        await (waiter?.race(turn) ?? turn);
      } catch (error) {
        void turn.then(() => this.#release());
        throw error;
      }
    }
    try {
      return await task();
    } finally {
      this.#release();
    }
  }

  #release(): void {
    const next = this.#queued.shift();
    if (next === undefined) this.#free++;
    else next();
  }
}
