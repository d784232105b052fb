/**
 * Shares a query among its callers. Each caller gets the result of a round that began after its call, so the result
 * covers everything that happened before the call. One round per key is in flight, and later callers share the next.
 */

interface Round<T> {
  readonly result: Promise<T>;
  /** The result of the round that begins after this one, if a caller waits for it. */
  next?: Promise<T>;
}

export class SharedRounds<K, T> {
  readonly #inFlight = new Map<K, Round<T>>();

  /** @param query Must be equivalent for all callers with this key. */
  join(key: K, query: () => Promise<T>): Promise<T> {
    const current = this.#inFlight.get(key);
    const begin = (): Promise<T> => this.#begin(key, query);
    if (current === undefined) return begin();
    current.next ??= current.result.then(begin, begin);
    return current.next;
  }

  #begin(key: K, query: () => Promise<T>): Promise<T> {
    const round: Round<T> = {
      result: query().finally(() => {
        if (round.next === undefined) this.#inFlight.delete(key);
      }),
    };
    this.#inFlight.set(key, round);
    return round.result;
  }
}
