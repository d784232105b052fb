/**
 * One row for each stream of a partition: where its records begin and end, and whether it is closed. Open addressing
 * over typed arrays, outside of V8's heap: 20 bytes per row, about 30 with the free ones.
 *
 * The rows are in 256 parts, each of which grows by itself, so that no append waits for a large copy.
 */
import type { Chunked } from '../../base/chunks.ts';
import type { KeyHash } from './key-hash.ts';

export interface StreamRow {
  /** Offset of its newest record, committed or not. */
  last: number;
  /** Offset of its first record that can be read. */
  first: number;
  isClosed: boolean;
  /** Its newest record deletes it. */
  isDeleted: boolean;
}

/** A stream, by its hash, and the offset of its newest record. */
export interface NewestRecord extends KeyHash {
  readonly last: number;
}

/** Finds the newest of many records: at most `max`. */
export class NewestRecords {
  readonly #max: number;
  #found: NewestRecord[] = [];
  /** Records below this offset are too old to be among the newest. */
  least = 0;

  constructor(max: number) {
    this.#max = max;
  }

  add(record: NewestRecord): void {
    if (record.last < this.least) return;
    this.#found.push(record);
    if (this.#found.length < 2 * this.#max) return;
    this.#found = [...this.inOrder()];
    this.least = this.#found.at(-1)!.last;
  }

  /** Returns the records, newest first. */
  inOrder(): readonly NewestRecord[] {
    return this.#found.sort((x, y) => y.last - x.last).slice(0, this.#max);
  }
}

const PARTS = 256;
const PARTS_PER_CHUNK = 16;
/** Words per row: two for the hash, two for the last offset and the flags, one for the distance to the first offset. */
const WORDS = 5;
const ROWS_MIN = 8;
const LOAD_MAX = 0.85;
const GROWTH = 1.5;
/** Flags above the 21 high bits of an offset. USED tells a row from a free one. */
const HIGH_BITS = 21;
const [USED, CLOSED, DELETED] = [1 << 31, 1 << 30, 1 << 29];
const TWO_32 = 2 ** 32;

interface Part {
  rows: Int32Array;
  /** The high word of each row's distance. A part gets it with its first stream that spans 2^32 offsets. */
  far: Uint32Array | undefined;
  size: number;
}

const NO_PART: Part = { rows: new Int32Array(0), far: undefined, size: 0 };

export class StreamTable {
  readonly #parts: (Part | undefined)[] = Array.from({ length: PARTS }, () => undefined);
  #size = 0;
  #deleted = 0;

  get size(): number {
    return this.#size;
  }

  /** The number of streams that are not deleted. */
  get live(): number {
    return this.#size - this.#deleted;
  }

  get bytes(): number {
    return this.#parts.reduce((sum, part) => sum + (part?.rows.byteLength ?? 0) + (part?.far?.byteLength ?? 0), 0);
  }

  /** @returns whether there is such a stream; then `into` has its row. */
  get({ a, b }: KeyHash, into: StreamRow): boolean {
    const part = this.#parts[a & (PARTS - 1)];
    if (part === undefined) return false;
    const at = find(part.rows, a, b);
    if (part.rows[at + 3] === 0) return false;
    read(part, at, into);
    return true;
  }

  set({ a, b }: KeyHash, { last, first, isClosed, isDeleted }: StreamRow): void {
    const slot = a & (PARTS - 1);
    let part = this.#parts[slot];
    if (part === undefined) {
      part = { rows: new Int32Array(ROWS_MIN * WORDS), far: undefined, size: 0 };
      this.#parts[slot] = part;
    }
    let at = find(part.rows, a, b);
    if (part.rows[at + 3] === 0) {
      if ((part.size + 1) * WORDS > part.rows.length * LOAD_MAX) {
        grow(part);
        at = find(part.rows, a, b);
      }
      part.size += 1;
      this.#size += 1;
    }
    const { rows } = part;
    if ((rows[at + 3]! & DELETED) !== 0) this.#deleted -= 1;
    if (isDeleted) this.#deleted += 1;
    rows[at] = a;
    rows[at + 1] = b;
    rows[at + 2] = last | 0;
    rows[at + 3] = USED | (isClosed ? CLOSED : 0) | (isDeleted ? DELETED : 0) | Math.floor(last / TWO_32);
    rows[at + 4] = (last - first) | 0;
    if (last - first >= TWO_32) part.far ??= new Uint32Array(rows.length / WORDS);
    if (part.far !== undefined) part.far[at / WORDS] = (last - first) / TWO_32;
  }

  delete({ a, b }: KeyHash): void {
    const part = this.#parts[a & (PARTS - 1)];
    if (part === undefined) return;
    const { rows } = part;
    let free = find(rows, a, b);
    if (rows[free + 3] === 0) return;
    part.size -= 1;
    this.#size -= 1;
    if ((rows[free + 3]! & DELETED) !== 0) this.#deleted -= 1;
    // Later rows move up if they would have used this slot had it been free, so deleted rows need no tombstones.
    for (let at = next(rows, free); rows[at + 3] !== 0; at = next(rows, at)) {
      const home = homeOf(rows, rows[at + 1]!);
      const isBetween = free <= at ? home > free && home <= at : home > free || home <= at;
      if (isBetween) continue;
      rows.copyWithin(free, at, at + WORDS);
      if (part.far !== undefined) part.far[free / WORDS] = part.far[at / WORDS]!;
      free = at;
    }
    rows.fill(0, free, free + WORDS);
  }

  /**
   * Removes the streams whose newest record is below an offset, a part of the table at a time.
   * @param isKept Whether a stream stays nevertheless. Absent: none does.
   */
  *deleteBelow(offset: number, isKept: (row: StreamRow, hash: KeyHash) => boolean = () => false): Chunked<void> {
    const row = newRow();
    for (let slot = 0; slot < PARTS; slot += 1) {
      if (slot % PARTS_PER_CHUNK === 0) yield;
      const part = this.#parts[slot];
      if (part === undefined) continue;
      const left: number[] = [];
      const { rows } = part;
      for (let at = 0; at < rows.length; at += WORDS) {
        if (rows[at + 3] === 0) continue;
        read(part, at, row);
        if (row.last >= offset || isKept(row, { a: rows[at]!, b: rows[at + 1]! })) left.push(at);
        else if (row.isDeleted) this.#deleted -= 1;
      }
      if (left.length === part.size) continue;
      this.#size -= part.size - left.length;
      this.#parts[slot] = left.length === 0 ? undefined : rebuilt(part, left);
    }
  }

  /** Visits every row, a part of the table at a time. */
  *forEach(visit: (row: StreamRow, hash: KeyHash) => void): Chunked<void> {
    const row = newRow();
    for (let slot = 0; slot < PARTS && this.#size > 0; slot += 1) {
      if (slot % PARTS_PER_CHUNK === 0) yield;
      const part = this.#parts[slot] ?? NO_PART;
      const { rows } = part;
      for (let at = 0; at < rows.length; at += WORDS) {
        if (rows[at + 3] === 0) continue;
        read(part, at, row);
        visit(row, { a: rows[at]!, b: rows[at + 1]! });
      }
    }
  }

  /**
   * The newest record of each of at most `max` streams that have none from `before` on.
   * @param from The log start. Rows of streams that a trim has removed may still be in the table.
   */
  *idle(from: number, before: number, max: number): Chunked<readonly number[]> {
    const row = newRow();
    const found: number[] = [];
    for (let slot = 0; slot < PARTS && found.length < max; slot += 1) {
      if (slot % PARTS_PER_CHUNK === 0) yield;
      const part = this.#parts[slot] ?? NO_PART;
      const { rows } = part;
      for (let at = 0; at < rows.length && found.length < max; at += WORDS) {
        if (rows[at + 3] === 0) continue;
        read(part, at, row);
        if (row.last >= from && row.last < before && !row.isDeleted) found.push(row.last);
      }
    }
    return found;
  }

  /**
   * The streams with the newest records below an offset, newest first: at most `max`. It scans a part of the table at a
   * time.
   * @param settle Rewinds a row to the state that counts. It returns false if the stream does not count.
   */
  *newest(before: number, max: number, settle: (row: StreamRow) => boolean): Chunked<readonly NewestRecord[]> {
    const row = newRow();
    const found = new NewestRecords(max);
    for (let slot = 0; slot < PARTS; slot += 1) {
      if (slot % PARTS_PER_CHUNK === 0 && slot > 0) yield;
      const part = this.#parts[slot] ?? NO_PART;
      const { rows } = part;
      for (let at = 0; at < rows.length; at += WORDS) {
        if (rows[at + 3] === 0) continue;
        read(part, at, row);
        if (row.last < found.least || !settle(row) || row.last >= before || row.isDeleted) continue;
        found.add({ a: rows[at]!, b: rows[at + 1]!, last: row.last });
      }
    }
    return found.inOrder();
  }
}

export function newRow(): StreamRow {
  return { last: 0, first: 0, isClosed: false, isDeleted: false };
}

function read({ rows, far }: Part, at: number, into: StreamRow): void {
  const flags = rows[at + 3]!;
  const last = (flags & ((1 << HIGH_BITS) - 1)) * TWO_32 + (rows[at + 2]! >>> 0);
  const distance = (far === undefined ? 0 : far[at / WORDS]! * TWO_32) + (rows[at + 4]! >>> 0);
  into.last = last;
  into.first = last - distance;
  into.isClosed = (flags & CLOSED) !== 0;
  into.isDeleted = (flags & DELETED) !== 0;
}

/**
 * Returns the preferred slot, by the second word of the hash. The first word chooses the part. Files are sorted by it,
 * so loading them would crowd the beginning of a table that is still small.
 */
function homeOf(rows: Int32Array, b: number): number {
  return Math.floor(((b >>> 0) / TWO_32) * (rows.length / WORDS)) * WORDS;
}

function next(rows: Int32Array, at: number): number {
  return at + WORDS === rows.length ? 0 : at + WORDS;
}

/** The row of the stream, or the free one where it belongs. */
function find(rows: Int32Array, a: number, b: number): number {
  let at = homeOf(rows, b);
  while (rows[at + 3] !== 0 && (rows[at] !== a || rows[at + 1] !== b)) at = next(rows, at);
  return at;
}

function grow(part: Part): void {
  const { rows } = part;
  const used: number[] = [];
  for (let at = 0; at < rows.length; at += WORDS) if (rows[at + 3] !== 0) used.push(at);
  Object.assign(part, rebuilt(part, used));
}

/** Copies the rows at these positions into a new part, with room for more. */
function rebuilt({ rows, far }: Part, used: readonly number[]): Part {
  const made = new Int32Array(Math.max(ROWS_MIN, Math.ceil((used.length / LOAD_MAX) * GROWTH)) * WORDS);
  const madeFar = far && new Uint32Array(made.length / WORDS);
  for (const at of used) {
    // Copying a subarray is many times slower.
    const to = find(made, rows[at]!, rows[at + 1]!);
    for (let word = 0; word < WORDS; word += 1) made[to + word] = rows[at + word]!;
    if (madeFar !== undefined) madeFar[to / WORDS] = far![at / WORDS]!;
  }
  return { rows: made, far: madeFar, size: used.length };
}
