/**
 * Jobs that no worker can have now, in the order of their offsets: a million of them in one partition is usual when a
 * receiver is down for days. They stand in chunks of numbers, without an object for each. A snapshot shares the chunks,
 * and who changes one copies it first.
 */
import type { ByteReader, ByteWriter } from '../../../base/byte-fields.ts';
import type { Pieces } from '../../../base/pieces.ts';
import type { OffsetRange } from './offset-set.ts';
import type { Copy } from './types.ts';

export interface Row {
  readonly offset: number;
  /** Log index of the entry that gave it to its last worker, or that brought it here. */
  readonly grant: number;
  /** When it may be given out again, or since when it is dead: in ms since the epoch. */
  readonly timeMs: number;
  readonly deliveries: number;
  readonly losses: number;
  readonly share: number;
  /** Its dead letter. Undefined: there is none, or nobody knows where. */
  readonly copy: Copy | undefined;
}

interface Chunk {
  /** Who may change it. */
  readonly owner: object;
  readonly values: Float64Array;
  rows: number;
  /** No row of it has an earlier time. */
  earliestMs: number;
}

const COLUMNS = 8;
const [TIME, DELIVERIES] = [2, 3];
/** The column with the Raft group of the dead letter; 0: there is none. */
const GROUP = 6;
const ROWS_MAX = 512;
/** Rows that are encoded or decoded in one piece. */
const PIECE_ROWS = 5_000;

export class Rows {
  /** None is empty. */
  #chunks: Chunk[] = [];
  #owner = {};
  #size = 0;

  get size(): number {
    return this.#size;
  }

  /** The first offset; Infinity: none. */
  get first(): number {
    return this.#chunks[0]?.values[0] ?? Number.POSITIVE_INFINITY;
  }

  has(offset: number): boolean {
    const chunk = this.#chunks[this.#chunkOf(offset)];
    return chunk !== undefined && chunk.values[placeIn(chunk, offset) * COLUMNS] === offset;
  }

  get(offset: number): Row | undefined {
    const chunk = this.#chunks[this.#chunkOf(offset)];
    if (chunk === undefined) return undefined;
    const place = placeIn(chunk, offset);
    return chunk.values[place * COLUMNS] === offset ? rowAt(chunk, place) : undefined;
  }

  set(row: Row): void {
    const { offset, timeMs } = row;
    let at = this.#chunkOf(offset);
    if (at === this.#chunks.length) at -= 1;
    const last = this.#chunks[at];
    // Most jobs come in the order of the log: those chunks are full.
    const isBehind = last === undefined || (last.rows === ROWS_MAX && offset > last.values[(last.rows - 1) * COLUMNS]!);
    if (isBehind) {
      at += 1;
      this.#chunks.splice(at, 0, emptyChunk(this.#owner));
    } else if (last.rows === ROWS_MAX && !this.has(offset)) {
      this.#split(at);
      if (offset > this.#chunks[at]!.values[(this.#chunks[at]!.rows - 1) * COLUMNS]!) at += 1;
    }
    const chunk = this.#own(at);
    const place = placeIn(chunk, offset);
    const { values } = chunk;
    const start = place * COLUMNS;
    if (place === chunk.rows || values[start] !== offset) {
      values.copyWithin(start + COLUMNS, start, chunk.rows * COLUMNS);
      chunk.rows += 1;
      this.#size += 1;
    }
    const { grant, deliveries, losses, share, copy } = row;
    values.set([offset, grant, timeMs, deliveries, losses, share, copy?.group ?? 0, copy?.offset ?? 0], start);
    chunk.earliestMs = Math.min(chunk.earliestMs, timeMs);
  }

  delete(offset: number): void {
    if (!this.has(offset)) return;
    const at = this.#chunkOf(offset);
    const chunk = this.#own(at);
    const start = placeIn(chunk, offset) * COLUMNS;
    chunk.values.copyWithin(start, start + COLUMNS, chunk.rows * COLUMNS);
    // What stands behind the rows is never taken for one.
    chunk.rows -= 1;
    chunk.values[chunk.rows * COLUMNS] = -1;
    this.#size -= 1;
    if (chunk.rows === 0) this.#chunks.splice(at, 1);
  }

  /** Removes the rows below an offset that have no dead letter: a million of them in a moment. @returns how many. */
  trim(before: number): number {
    const size = this.#size;
    const end = this.#chunkOf(before);
    const below = this.#chunks.slice(0, end);
    const kept = below.map((chunk) => this.#withLetters(chunk));
    for (const [at, { rows }] of below.entries()) this.#size -= rows - kept[at]!.rows;
    this.#chunks = [...kept.filter(({ rows }) => rows > 0), ...this.#chunks.slice(end)];
    // The others are in one chunk.
    const first = this.#chunks[this.#chunkOf(before)]?.values[0] ?? before;
    for (const offset of this.offsetsIn({ first, last: before - 1 })) {
      if (this.get(offset)!.copy === undefined) this.delete(offset);
    }
    return size - this.#size;
  }

  #withLetters(chunk: Chunk): Chunk {
    const { values, rows, earliestMs } = chunk;
    const starts: number[] = [];
    for (let start = 0; start < rows * COLUMNS; start += COLUMNS) if (values[start + GROUP] !== 0) starts.push(start);
    if (starts.length === rows) return chunk;
    if (starts.length === 0) return { ...chunk, rows: 0 };
    const kept = emptyChunk(this.#owner);
    for (const [at, start] of starts.entries()) kept.values.set(values.subarray(start, start + COLUMNS), at * COLUMNS);
    return { ...kept, rows: starts.length, earliestMs };
  }

  /** In order, from an offset on. It may be left at any row, and no row may change meanwhile. */
  *from(offset = 0): Generator<Row> {
    for (let at = this.#chunkOf(offset); at < this.#chunks.length; at += 1) {
      const chunk = this.#chunks[at]!;
      for (let place = placeIn(chunk, offset); place < chunk.rows; place += 1) yield rowAt(chunk, place);
    }
  }

  offsetsIn({ first, last }: OffsetRange): readonly number[] {
    const offsets: number[] = [];
    for (const { offset } of this.from(first)) {
      if (offset > last) break;
      offsets.push(offset);
    }
    return offsets;
  }

  /** Those with a time from `fromMs` on and before `toMs`, as from(). */
  *within(fromMs: number, toMs: number, offset = 0): Generator<Row> {
    for (let at = this.#chunkOf(offset); at < this.#chunks.length; at += 1) {
      const chunk = this.#chunks[at]!;
      if (chunk.earliestMs >= toMs) continue;
      for (let place = placeIn(chunk, offset); place < chunk.rows; place += 1) {
        const timeMs = chunk.values[place * COLUMNS + TIME]!;
        if (fromMs <= timeMs && timeMs < toMs) yield rowAt(chunk, place);
      }
    }
  }

  /**
   * The first offset among the first `max` rows that is due, or was delivered; Infinity: none. It makes no rows, since
   * a node does this for many partitions in one turn.
   */
  firstLate(nowMs: number, max: number): number {
    let left = max;
    for (const { values, rows } of this.#chunks) {
      const end = Math.min(rows, left) * COLUMNS;
      for (let start = 0; start < end; start += COLUMNS) {
        if (values[start + TIME]! <= nowMs || values[start + DELIVERIES]! > 0) return values[start]!;
      }
      left -= rows;
      if (left <= 0) break;
    }
    return Number.POSITIVE_INFINITY;
  }

  /** As it is now. */
  copy(): Rows {
    const copy = new Rows();
    copy.#chunks = [...this.#chunks];
    copy.#size = this.#size;
    // From now on nobody owns them.
    this.#owner = {};
    return copy;
  }

  *encode(writer: ByteWriter): Pieces<void> {
    writer.varint(this.#size);
    let [before, count] = [0, 0];
    for (const { offset, grant, timeMs, deliveries, losses, share, copy } of this.from()) {
      for (const number of [offset - before, grant, timeMs, deliveries, losses, share]) writer.varint(number);
      // No group has the number 0.
      writer.varint(copy?.group ?? 0);
      if (copy !== undefined) writer.varint(copy.offset);
      before = offset;
      count += 1;
      if (count % PIECE_ROWS === 0) yield;
    }
  }

  static *decode(reader: ByteReader): Pieces<Rows> {
    const rows = new Rows();
    let offset = 0;
    for (let left = reader.varint(); left > 0; left -= 1) {
      offset += reader.varint();
      const [grant, timeMs, deliveries] = [reader.varint(), reader.varint(), reader.varint()];
      const [losses, share, group] = [reader.varint(), reader.varint(), reader.varint()];
      const copy = group === 0 ? undefined : { group, offset: reader.varint() };
      rows.set({ offset, grant, timeMs, deliveries, losses, share, copy });
      if (left % PIECE_ROWS === 0) yield;
    }
    return rows;
  }

  /** The first chunk that ends at or after an offset. */
  #chunkOf(offset: number): number {
    let [low, high] = [0, this.#chunks.length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      const { values, rows } = this.#chunks[middle]!;
      if (values[(rows - 1) * COLUMNS]! < offset) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  #own(at: number): Chunk {
    const chunk = this.#chunks[at]!;
    if (chunk.owner === this.#owner) return chunk;
    const own = { ...chunk, owner: this.#owner, values: chunk.values.slice() };
    this.#chunks[at] = own;
    return own;
  }

  #split(at: number): void {
    const { values, rows, earliestMs } = this.#chunks[at]!;
    const half = rows >>> 1;
    const [low, high] = [emptyChunk(this.#owner), emptyChunk(this.#owner)];
    low.values.set(values.subarray(0, half * COLUMNS));
    high.values.set(values.subarray(half * COLUMNS, rows * COLUMNS));
    this.#chunks.splice(at, 1, { ...low, rows: half, earliestMs }, { ...high, rows: rows - half, earliestMs });
  }
}

function emptyChunk(owner: object): Chunk {
  // One more, which ends each search.
  const values = new Float64Array((ROWS_MAX + 1) * COLUMNS).fill(-1);
  return { owner, values, rows: 0, earliestMs: Number.POSITIVE_INFINITY };
}

/** Where the row of an offset is, or would be. */
function placeIn({ values, rows }: Chunk, offset: number): number {
  let [low, high] = [0, rows];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (values[middle * COLUMNS]! < offset) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** By index: a view of the columns, or a spread, takes many times as long. */
function rowAt({ values }: Chunk, place: number): Row {
  const start = place * COLUMNS;
  const group = values[start + GROUP]!;
  return {
    offset: values[start]!,
    grant: values[start + 1]!,
    timeMs: values[start + TIME]!,
    deliveries: values[start + DELIVERIES]!,
    losses: values[start + 4]!,
    share: values[start + 5]!,
    copy: group === 0 ? undefined : { group, offset: values[start + GROUP + 1]! },
  };
}
