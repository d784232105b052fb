/** Orders the calls of a process, merges those that wait together, and bounds how many run at once. */

const BOUNDED_CALLS_MAX = 64;

interface Group {
  readonly kind: string | symbol;
  readonly items: unknown[];
  readonly result: Promise<unknown>;
}

/** Runs the calls with the same key one after the other. */
export class Turns {
  readonly #last = new Map<string, Promise<unknown>>();
  /** The last turn of each key, while calls of share() can join it. */
  readonly #groups = new Map<string, Group>();
  #boundedKey = 0;

  /** Runs only a few such calls at a time, so that thousands of them do not overload a node. */
  bounded<T>(work: () => Promise<T>): Promise<T> {
    this.#boundedKey = (this.#boundedKey + 1) % BOUNDED_CALLS_MAX;
    return this.run(String(this.#boundedKey), work);
  }

  /**
   * Consecutive calls of one `kind` share a turn that has not begun. The first `work` gets all their items.
   * @returns the shared result, and the number of later items.
   */
  async share<I, T>(
    key: string,
    kind: string | symbol,
    item: I,
    work: (items: I[]) => Promise<T>,
  ): Promise<[T, number]> {
    let group = this.#groups.get(key);
    if (group?.kind !== kind) {
      const items: I[] = [];
      const result = this.run(key, async () => {
        await new Promise((resolve) => process.nextTick(resolve));
        if (this.#groups.get(key) === group) this.#groups.delete(key);
        return await work(items);
      });
      group = { kind, items, result };
      this.#groups.set(key, group);
    }
    const count = group.items.push(item);
    return [(await group.result) as T, group.items.length - count];
  }

  /** Resolves when the calls so far have ended. @returns undefined if there are none. */
  pending(key: string): Promise<unknown> | undefined {
    const last = this.#last.get(key);
    return last && Promise.allSettled([last]);
  }

  async run<T>(key: string, work: () => Promise<T>): Promise<T> {
    // Later calls must not overtake this one by joining an earlier group.
    this.#groups.delete(key);
    const own = this.#last.get(key)?.then(work, work) ?? work();
    this.#last.set(key, own);
    try {
      return await own;
    } finally {
      if (this.#last.get(key) === own) this.#last.delete(key);
    }
  }
}
