/** The unsettled jobs of each key, oldest first. A job that has ended is forgotten when it reaches the front. */

export class KeyLines {
  readonly #hasEnded: (offset: number) => boolean;
  readonly #onForgotten: (offset: number) => void;
  /** The key hash of each job. */
  readonly #all = new Map<number, number>();
  /** The offsets by key hash. They descend, unless the key is in #unsorted. */
  readonly #byKey = new Map<number, number[]>();
  readonly #unsorted = new Set<number>();

  constructor(hasEnded: (offset: number) => boolean, onForgotten: (offset: number) => void) {
    this.#hasEnded = hasEnded;
    this.#onForgotten = onForgotten;
  }

  has(offset: number): boolean {
    return this.#all.has(offset);
  }

  keyHashOf(offset: number): number | undefined {
    return this.#all.get(offset);
  }

  keyHashes(): IterableIterator<number> {
    return this.#byKey.keys();
  }

  /** The job must not be in a line. */
  add(offset: number, keyHash: number): void {
    this.#all.set(offset, keyHash);
    const offsets = this.#byKey.get(keyHash);
    if (offsets === undefined) this.#byKey.set(keyHash, [offset]);
    else {
      offsets.push(offset);
      this.#unsorted.add(keyHash);
    }
  }

  oldest(keyHash: number): number | undefined {
    const offsets = this.#byKey.get(keyHash);
    if (offsets === undefined) return undefined;
    if (this.#unsorted.delete(keyHash)) offsets.sort((a, b) => b - a);
    while (offsets.length > 0 && this.#hasEnded(offsets.at(-1)!)) {
      const offset = offsets.pop()!;
      this.#all.delete(offset);
      this.#onForgotten(offset);
    }
    if (offsets.length === 0) this.#byKey.delete(keyHash);
    return offsets.at(-1);
  }

  /** Removes the job that oldest() has just returned. */
  shift(keyHash: number): void {
    const offsets = this.#byKey.get(keyHash)!;
    this.#all.delete(offsets.pop()!);
    if (offsets.length === 0) this.#byKey.delete(keyHash);
  }
}
