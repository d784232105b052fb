/** The unsettled jobs of each key, oldest first. A job that has ended is forgotten when it reaches the front. */

export class KeyLines {
  readonly #hasEnded: (offset: number) => boolean;
  readonly #onForgotten: (offset: number) => void;
  /** The key hash of each job. */
  readonly #all = new Map<number, number>();
  /** The offsets by key hash. Each list is a binary min-heap, because additions and reads alternate. */
  readonly #byKey = new Map<number, number[]>();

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
    else heapPush(offsets, offset);
  }

  oldest(keyHash: number): number | undefined {
    const offsets = this.#byKey.get(keyHash);
    if (offsets === undefined) return undefined;
    while (offsets.length > 0 && this.#hasEnded(offsets[0]!)) {
      const offset = heapPop(offsets);
      this.#all.delete(offset);
      this.#onForgotten(offset);
    }
    if (offsets.length === 0) this.#byKey.delete(keyHash);
    return offsets[0];
  }

  /** Removes the job that oldest() has just returned. */
  shift(keyHash: number): void {
    const offsets = this.#byKey.get(keyHash)!;
    this.#all.delete(heapPop(offsets));
    if (offsets.length === 0) this.#byKey.delete(keyHash);
  }
}

function heapPush(heap: number[], offset: number): void {
  let at = heap.length;
  for (; at > 0 && offset < heap[(at - 1) >> 1]!; at = (at - 1) >> 1) heap[at] = heap[(at - 1) >> 1]!;
  heap[at] = offset;
}

/** Removes the lowest offset, and returns it. */
function heapPop(heap: number[]): number {
  const [first, last] = [heap[0]!, heap.pop()!];
  let at = 0;
  for (let child = 1; child < heap.length; child = 2 * at + 1) {
    if (child + 1 < heap.length && heap[child + 1]! < heap[child]!) child += 1;
    if (last < heap[child]!) break;
    heap[at] = heap[child]!;
    at = child;
  }
  if (heap.length > 0) heap[at] = last;
  return first;
}
