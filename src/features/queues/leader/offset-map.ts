/** A map for dense, ascending offsets. It stores them in chunks, and forgets whole chunks from the start. */

/** The number of offsets in one chunk. */
const CHUNK_OFFSETS = 4_096;

export class OffsetMap<Value> {
  readonly #chunks = new Map<number, (Value | undefined)[]>();

  get(offset: number): Value | undefined {
    return this.#chunks.get(Math.floor(offset / CHUNK_OFFSETS))?.[offset % CHUNK_OFFSETS];
  }

  set(offset: number, value: Value): void {
    const number = Math.floor(offset / CHUNK_OFFSETS);
    let chunk = this.#chunks.get(number);
    if (chunk === undefined) {
      chunk = new Array<Value | undefined>(CHUNK_OFFSETS).fill(undefined);
      this.#chunks.set(number, chunk);
    }
    chunk[offset % CHUNK_OFFSETS] = value;
  }

  forgetBelow(offset: number): void {
    for (const number of this.#chunks.keys()) {
      if ((number + 1) * CHUNK_OFFSETS > offset) return;
      this.#chunks.delete(number);
    }
  }
}
