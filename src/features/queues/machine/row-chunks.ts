/**
 * Rows of numbers, sorted by their first column, which is an offset. A partition can have millions of them, so they are
 * stored in chunks of typed arrays instead of objects. Snapshots share the chunks, which are copied on write.
 *
 * Each column of a chunk is as narrow as its values allow: it takes no bytes per row while they are equal, four while
 * they are close to each other, and otherwise eight. Neither that nor the division into chunks affects a snapshot.
 */

const ROWS_MAX = 512;
/** Two neighbors are merged when they have at most this many rows together. */
const MERGED_ROWS = 384;

class Column {
  /** What is added to each element. Without elements, it is the value of every row. */
  #base = 0;
  #elements: Uint32Array | Float64Array | undefined;
  #least = Number.POSITIVE_INFINITY;

  /** A lower bound for its values. */
  get least(): number {
    return this.#least;
  }

  at(position: number): number {
    const elements = this.#elements;
    return elements === undefined ? this.#base : this.#base + elements[position]!;
  }

  /** Whether all rows are known to have this value, so that a scan may skip the chunk. */
  isOnly(value: number): boolean {
    return this.#elements === undefined && this.#base === value;
  }

  /** @param rows The number of rows, including this one. */
  set(position: number, value: number, rows: number): void {
    if (value < this.#least) this.#least = value;
    if (this.#elements === undefined) {
      if (rows === 1) this.#base = value;
      if (value === this.#base) return;
      this.#widen(value, rows);
    } else if (!isNear(value, this.#base) && this.#elements instanceof Uint32Array) this.#widen(value, rows);
    this.#elements![position] = value - this.#base;
  }

  #widen(value: number, rows: number): void {
    const only = this.#elements === undefined ? this.#base : Number.NaN;
    const middle = isNear(only, 0) ? 0 : only - 2 ** 31;
    const isNarrow = Number.isSafeInteger(only) && isNear(value, middle);
    const base = isNarrow ? middle : 0;
    const elements = isNarrow ? new Uint32Array(ROWS_MAX) : new Float64Array(ROWS_MAX);
    for (let position = 0; position < rows; position += 1) elements[position] = this.at(position) - base;
    this.#base = base;
    this.#elements = elements;
  }

  /** Moves the values in [from, end) so that they begin at `to`. */
  move(to: number, from: number, end: number): void {
    if (from < end) this.#elements?.copyWithin(to, from, end);
  }

  copy(): Column {
    const copy = new Column();
    copy.#base = this.#base;
    copy.#elements = this.#elements?.slice();
    copy.#least = this.#least;
    return copy;
  }
}

/** Whether the distance of a value from a base is an unsigned 32-bit integer. */
function isNear(value: number, base: number): boolean {
  return base + ((value - base) >>> 0) === value;
}

/** Consecutive rows, as their readers see them. A chunk is never empty. */
export interface Chunk<Cache> {
  readonly columns: readonly Pick<Column, 'at' | 'isOnly' | 'least'>[];
  readonly rows: number;
  /** What the table has derived from the rows. Each change of the chunk clears it. */
  cache: Cache | undefined;
}

interface OwnedChunk<Cache> extends Chunk<Cache> {
  /** Token of the table that may change the chunk in place. */
  readonly owner: object;
  readonly columns: readonly Column[];
  rows: number;
}

export class RowChunks<Cache> {
  #chunks: OwnedChunk<Cache>[] = [];
  #owner = {};
  #size = 0;

  get size(): number {
    return this.#size;
  }

  /** The chunks in offset order. */
  get all(): readonly Chunk<Cache>[] {
    return this.#chunks;
  }

  /** The index of the first chunk that ends at or after an offset. */
  indexOf(offset: number): number {
    let [low, high] = [0, this.#chunks.length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      const { columns, rows } = this.#chunks[middle]!;
      if (columns[0]!.at(rows - 1) < offset) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /** @returns what `read` makes of the row of an offset, or undefined if there is none. */
  read<Row>(offset: number, read: (chunk: Chunk<Cache>, position: number) => Row): Row | undefined {
    const chunk = this.#chunks[this.indexOf(offset)];
    if (chunk === undefined) return undefined;
    const position = positionIn(chunk, offset);
    return chunk.columns[0]!.at(position) === offset ? read(chunk, position) : undefined;
  }

  has(offset: number): boolean {
    return this.read(offset, isFound) === true;
  }

  /** Adds or replaces a row. @param values One for each column, and first the offset. */
  set(values: readonly number[]): void {
    const offset = values[0]!;
    const isNew = !this.has(offset);
    const chunk = this.#own(isNew ? this.#indexWithRoom(offset, values.length) : this.indexOf(offset));
    const { columns } = chunk;
    const position = positionIn(chunk, offset);
    if (isNew) {
      for (const column of columns) column.move(position + 1, position, chunk.rows);
      chunk.rows += 1;
      this.#size += 1;
    }
    for (let at = 0; at < columns.length; at += 1) columns[at]!.set(position, values[at]!, chunk.rows);
  }

  delete(offset: number): void {
    if (!this.has(offset)) return;
    const at = this.indexOf(offset);
    const chunk = this.#own(at);
    const position = positionIn(chunk, offset);
    for (const column of chunk.columns) column.move(position, position + 1, chunk.rows);
    chunk.rows -= 1;
    this.#size -= 1;
    if (chunk.rows === 0) this.#chunks.splice(at, 1);
    else if (!this.#merge(at)) this.#merge(at - 1);
  }

  /**
   * Removes rows from the first chunks, a chunk at a time.
   * @param keptIn Returns the ascending positions of the rows that stay, or undefined if all do.
   */
  thin(chunks: number, keptIn: (chunk: Chunk<Cache>) => readonly number[] | undefined): void {
    const thinned = this.#chunks.slice(0, chunks).flatMap((chunk) => {
      const positions = keptIn(chunk);
      if (positions === undefined || positions.length === chunk.rows) return [chunk];
      this.#size -= chunk.rows - positions.length;
      return positions.length === 0 ? [] : [append(this.#emptyChunk(chunk.columns.length), chunk, positions)];
    });
    this.#chunks = thinned.concat(this.#chunks.slice(chunks));
  }

  /** A copy-on-write clone. */
  copy(): RowChunks<Cache> {
    const copy = new RowChunks<Cache>();
    copy.#chunks = [...this.#chunks];
    copy.#size = this.#size;
    // With a new token, neither table owns the shared chunks.
    this.#owner = {};
    return copy;
  }

  /** The chunk for a new row. Most jobs arrive in log order, so a full last chunk is not split. */
  #indexWithRoom(offset: number, columns: number): number {
    const at = this.indexOf(offset);
    const chunk = this.#chunks[at];
    if (chunk === undefined) {
      if ((this.#chunks.at(-1)?.rows ?? ROWS_MAX) === ROWS_MAX) this.#chunks.push(this.#emptyChunk(columns));
      return this.#chunks.length - 1;
    }
    if (chunk.rows < ROWS_MAX) return at;
    const high = append(this.#emptyChunk(columns), chunk, positionsIn(ROWS_MAX / 2, ROWS_MAX));
    this.#own(at).rows = ROWS_MAX / 2;
    this.#chunks.splice(at + 1, 0, high);
    return this.indexOf(offset);
  }

  /**
   * Joins a chunk with the next one if both are sparse. Otherwise each job that stays behind, such as a reminder among
   * urgent jobs, would keep a chunk of its own. @returns whether it did.
   */
  #merge(at: number): boolean {
    if (at < 0 || at + 1 >= this.#chunks.length) return false;
    const high = this.#chunks[at + 1]!;
    if (this.#chunks[at]!.rows + high.rows > MERGED_ROWS) return false;
    append(this.#own(at), high, positionsIn(0, high.rows));
    this.#chunks.splice(at + 1, 1);
    return true;
  }

  #emptyChunk(count: number): OwnedChunk<Cache> {
    const columns: Column[] = [];
    while (columns.length < count) columns.push(new Column());
    return { owner: this.#owner, columns, rows: 0, cache: undefined };
  }

  /** Returns a chunk that may be changed. */
  #own(at: number): OwnedChunk<Cache> {
    const chunk = this.#chunks[at]!;
    if (chunk.owner === this.#owner) {
      chunk.cache = undefined;
      return chunk;
    }
    const columns = chunk.columns.map((column) => column.copy());
    const own = { owner: this.#owner, columns, rows: chunk.rows, cache: undefined };
    this.#chunks[at] = own;
    return own;
  }
}

/** The position in the chunk where the row of an offset is, or would be inserted. */
export function positionIn({ columns, rows }: Chunk<unknown>, offset: number): number {
  const offsets = columns[0]!;
  let [low, high] = [0, rows];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (offsets.at(middle) < offset) low = middle + 1;
    else high = middle;
  }
  return low;
}

function isFound(): boolean {
  return true;
}

function positionsIn(first: number, end: number): readonly number[] {
  return Array.from({ length: end - first }, (_, at) => first + at);
}

/** Copies rows to the end of a chunk. @returns that chunk. */
function append<Cache>(to: OwnedChunk<Cache>, from: Chunk<Cache>, positions: readonly number[]): OwnedChunk<Cache> {
  for (const [at, column] of to.columns.entries()) {
    const source = from.columns[at]!;
    let { rows } = to;
    for (const position of positions) {
      rows += 1;
      column.set(rows - 1, source.at(position), rows);
    }
  }
  to.rows += positions.length;
  return to;
}
