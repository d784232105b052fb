/** Rows of numbers, sorted by their first two columns. There may be millions, so they are kept in typed arrays. */
import { firstWhere } from '../../../base/binary-search.ts';

interface Chunk {
  readonly values: Float64Array;
  rows: number;
}

const ROWS_MAX = 256;

export class SortedRows {
  readonly #columns: number;
  /** The chunks in order. None is empty. */
  readonly #chunks: Chunk[] = [];
  #size = 0;

  constructor(columns: number) {
    this.#columns = columns;
  }

  get size(): number {
    return this.#size;
  }

  /** The first row at or after a position. */
  ceiling(first: number, second: number): Float64Array | undefined {
    const chunk = this.#chunks[this.#chunkOf(first, second)];
    if (chunk === undefined) return undefined;
    const start = this.#positionIn(chunk, first, second) * this.#columns;
    return chunk.values.slice(start, start + this.#columns);
  }

  /** The number of rows before a position. */
  countBelow(first: number, second: number): number {
    const end = this.#chunkOf(first, second);
    if (end === this.#chunks.length) return this.#size;
    let count = this.#positionIn(this.#chunks[end]!, first, second);
    for (let at = 0; at < end; at += 1) count += this.#chunks[at]!.rows;
    return count;
  }

  /** For each of these ascending values, the number of rows with less in their first column. It takes one pass. */
  ranksOf(firsts: readonly number[]): number[] {
    let [at, passed] = [0, 0];
    return firsts.map((first) => {
      for (const end = this.#chunkOf(first, 0); at < end; at += 1) passed += this.#chunks[at]!.rows;
      const chunk = this.#chunks[at];
      return passed + (chunk === undefined ? 0 : this.#positionIn(chunk, first, 0));
    });
  }

  /** The rows with a rank in [from, to). */
  slice(from: number, to: number): number[][] {
    const found: number[][] = [];
    let rank = 0;
    for (const { values, rows } of this.#chunks) {
      for (let row = Math.max(0, from - rank); row < Math.min(rows, to - rank); row += 1) {
        const copy: number[] = [];
        for (let column = 0; column < this.#columns; column += 1) copy.push(values[row * this.#columns + column]!);
        found.push(copy);
      }
      rank += rows;
      if (rank >= to) break;
    }
    return found;
  }

  /** @param row No other row may have its position. */
  add(row: readonly [number, number, ...number[]]): void {
    const [first, second] = row;
    const columns = this.#columns;
    if (this.#chunks.length === 0) this.#chunks.push(this.#emptyChunk());
    const at = this.#size === 0 ? 0 : Math.min(this.#chunkOf(first, second), this.#chunks.length - 1);
    let chunk = this.#chunks[at]!;
    let position = this.#positionIn(chunk, first, second);
    const previous = this.#chunks[at - 1];
    if (position === 0 && previous !== undefined && previous.rows < ROWS_MAX)
      [chunk, position] = [previous, previous.rows];
    if (chunk.rows === ROWS_MAX) {
      // Most rows follow the previous one, so a split at the new row keeps the chunks full.
      const high = this.#emptyChunk();
      high.values.set(chunk.values.subarray(position * columns));
      [chunk.rows, high.rows] = [position, ROWS_MAX - position];
      this.#chunks.splice(at + 1, 0, high);
      if (position === ROWS_MAX) [chunk, position] = [high, 0];
    }
    chunk.values.copyWithin((position + 1) * columns, position * columns, chunk.rows * columns);
    chunk.values.set(row, position * columns);
    chunk.rows += 1;
    this.#size += 1;
  }

  /** Removes the row at a position, if there is one. */
  delete(first: number, second: number): void {
    const at = this.#chunkOf(first, second);
    const chunk = this.#chunks[at];
    if (chunk === undefined) return;
    const start = this.#positionIn(chunk, first, second) * this.#columns;
    if (chunk.values[start] !== first || chunk.values[start + 1] !== second) return;
    chunk.values.copyWithin(start, start + this.#columns, chunk.rows * this.#columns);
    chunk.rows -= 1;
    this.#size -= 1;
    if (chunk.rows === 0) this.#chunks.splice(at, 1);
    else if (!this.#merge(at)) this.#merge(at - 1);
  }

  /** Joins a chunk with the next one if the result is at most half full. @returns whether it did. */
  #merge(at: number): boolean {
    const [low, high] = [this.#chunks[at], this.#chunks[at + 1]];
    if (low === undefined || high === undefined || low.rows + high.rows > ROWS_MAX / 2) return false;
    low.values.set(high.values.subarray(0, high.rows * this.#columns), low.rows * this.#columns);
    low.rows += high.rows;
    this.#chunks.splice(at + 1, 1);
    return true;
  }

  #emptyChunk(): Chunk {
    return { values: new Float64Array(ROWS_MAX * this.#columns), rows: 0 };
  }

  /** The first chunk that ends at or after a position. */
  #chunkOf(first: number, second: number): number {
    return firstWhere(0, this.#chunks.length, (at) => {
      const chunk = this.#chunks[at]!;
      return !this.#isBelow(chunk, chunk.rows - 1, first, second);
    });
  }

  #positionIn(chunk: Chunk, first: number, second: number): number {
    return firstWhere(0, chunk.rows, (row) => !this.#isBelow(chunk, row, first, second));
  }

  #isBelow({ values }: Chunk, row: number, first: number, second: number): boolean {
    const start = row * this.#columns;
    return values[start]! < first || (values[start] === first && values[start + 1]! < second);
  }
}
