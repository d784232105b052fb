/** A map for mostly consecutive offsets. It stores them in small chunks, so that a few old entries retain little. */

/** The number of offsets in one chunk. */
const CHUNK_OFFSETS = 32;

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

  delete(offset: number): void {
    const number = Math.floor(offset / CHUNK_OFFSETS);
    const chunk = this.#chunks.get(number);
    if (chunk === undefined) return;
    chunk[offset % CHUNK_OFFSETS] = undefined;
    if (chunk.every((value) => value === undefined)) this.#chunks.delete(number);
  }

  /** The entries ascend if they were set in ascending order. */
  *entries(): Generator<readonly [offset: number, value: Value]> {
    for (const [number, chunk] of this.#chunks) {
      for (const [at, value] of chunk.entries()) if (value !== undefined) yield [number * CHUNK_OFFSETS + at, value];
    }
  }
}
