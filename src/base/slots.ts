/** Limits how many requests of one kind a client has in flight. Further ones start in the order of their calls. */
import { Fifo } from './fifo.ts';

/** A caller that can stop waiting. */
interface Waiter {
  race(turn: Promise<void>): Promise<void>;
}

export class Slots {
  readonly #queued = new Fifo<() => void>();
  #free: number;

  constructor(count: number) {
    this.#free = count;
  }

  /** Runs `request` once a slot is free. @throws the error that stops the waiter meanwhile. */
  async run<T>(request: () => Promise<T>, waiter?: Waiter): Promise<T> {
    if (this.#free > 0) this.#free--;
    else {
      const turn = new Promise<void>((resolve) => this.#queued.push(resolve));
      await (waiter?.race(turn) ?? turn).catch((error: unknown) => {
        void turn.then(() => this.#release());
        throw error;
      });
    }
    try {
      return await request();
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
