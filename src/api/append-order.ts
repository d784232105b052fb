/** Keeps the appends of one caller in order while some of them wait for the catalog. */
export class AppendOrder {
  /** Resolves when the last waiting append has resumed. Undefined if none waits. */
  #last: Promise<void> | undefined;

  get hasWaiting(): boolean {
    return this.#last !== undefined;
  }

  /**
   * Settles after the turns of all earlier appends. An append must await it directly, or a later one could overtake it.
   * @param ready What this append itself waits for. If that fails, only this append fails.
   */
  turn(ready: Promise<unknown> | undefined): Promise<unknown> {
    const turn = Promise.allSettled([this.#last, ready]).then(() => ready);
    const end = (): void => {
      if (this.#last === last) this.#last = undefined;
    };
    const last = turn.then(end, end);
    this.#last = last;
    return turn;
  }
}
