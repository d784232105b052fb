/**
 * Bounds the total cost of concurrent work. The work of one party starts in the order of its arrival. A party that uses
 * less than its reserve never waits, so work that hangs blocks no other party.
 *
 * Invariant: a party with waiting work also has running work, whose end starts the next.
 */
import assert from 'node:assert';
import { Fifo } from '../../base/fifo.ts';

interface Account {
  used: number;
  readonly waiting: Fifo<{ readonly cost: number; start(): void }>;
}

export class Allowance {
  readonly #max: number;
  readonly #reserve: number;
  readonly #accounts = new Map<number, Account>();
  #used = 0;

  constructor(max: number, reserve = 1) {
    this.#max = max;
    this.#reserve = reserve;
  }

  async spend<T>(cost: number, work: () => Promise<T>, party = 0): Promise<T> {
    const account: Account = this.#accounts.get(party) ?? { used: 0, waiting: new Fifo() };
    this.#accounts.set(party, account);
    await new Promise<void>((start) => {
      account.waiting.push({ cost, start });
      this.#startNext(account);
    });
    try {
      return await work();
    } finally {
      this.#used -= cost;
      account.used -= cost;
      this.#startNext(account);
      if (account.used === 0) this.#accounts.delete(party);
    }
  }

  #startNext(account: Account): void {
    const { waiting } = account;
    for (let next = waiting.peek(); next !== undefined; next = waiting.peek()) {
      if (account.used >= this.#reserve && this.#used + next.cost > this.#max) break;
      this.#used += next.cost;
      account.used += next.cost;
      waiting.shift();
      next.start();
    }
    assert(waiting.length === 0 || account.used > 0, 'a party with waiting work has running work');
  }
}
