/**
 * A table of postponed or dead jobs, sorted by offset. A partition can have a million of them when a downstream service
 * is down for days, so rows are stored in typed-array chunks instead of objects. Snapshots share the chunks, which are
 * copied on write.
 */
import type { ByteReader, ByteWriter } from '../../../base/byte-fields.ts';
import type { Chunked } from '../../../base/chunks.ts';
import type { CarriedJobs } from './carried.ts';
import type { OffsetRange } from './offset-set.ts';
import { packStanding, type Standing, unpackStanding } from './standing.ts';
import type { DeadLetterRef } from './types.ts';

export interface JobRow {
  readonly offset: number;
  /** Log index of the entry that last leased or redrove the job. */
  readonly grant: number;
  /** When a postponed job is due, or when a dead job died, in ms since the epoch. */
  readonly timeMs: number;
  /** See OpenRecord. */
  readonly readyMs?: number | undefined;
  readonly deliveries: number;
  readonly losses: number;
  readonly keyHash: number;
  /** The job's dead letter. Undefined if it has none, or if its position is unknown. */
  readonly copy: DeadLetterRef | undefined;
  /** It is not part of encode(). See standings(). */
  readonly standing?: Standing | undefined;
}

/** A summary of the table at a given time. */
export interface DueRows {
  /** The number of rows that are due. */
  readonly count: number;
  /** The earliest time from which the age of a row counts, or Infinity. Only due rows and retries have an age. */
  readonly sinceMs: number;
  /** The first row whose age counts from the due time of its record, or Infinity. */
  readonly firstUndated: number;
  /** The first row, due or not, with a delivery that counts, or Infinity. */
  readonly firstDelivered: number;
}

/** The result for one chunk, which holds for all times in (afterMs, untilMs]. */
interface Summary extends DueRows {
  readonly afterMs: number;
  readonly untilMs: number;
}

interface Chunk {
  /** Token of the table that may change the chunk in place. */
  readonly owner: object;
  readonly values: Float64Array;
  rows: number;
  /** A lower bound for the times of its rows. */
  earliestMs: number;
  /** Cached until the chunk changes. */
  summary: Summary | undefined;
  /** The epoch in which all its rows were found to be carried. Cached likewise. */
  carriedIn: object | undefined;
}

const COLUMNS = 10;
const [TIME, DELIVERIES] = [2, 3];
/** The column with the Raft group of the dead letter, or 0 if there is none. */
const GROUP = 6;
/** The column with `readyMs`, or -1 if there is none. */
const READY = 8;
/** The column with the packed standing. */
const STANDING = 9;
const ROWS_MAX = 512;
/** How many rows are encoded or decoded between two yields. */
const ROWS_PER_YIELD = 5_000;

export class JobTable {
  /** The chunks in offset order. None is empty. */
  #chunks: Chunk[] = [];
  #owner = {};
  #size = 0;

  get size(): number {
    return this.#size;
  }

  /** The lowest offset, or Infinity if the table is empty. */
  get first(): number {
    return this.#chunks[0]?.values[0] ?? Number.POSITIVE_INFINITY;
  }

  has(offset: number): boolean {
    const chunk = this.#chunks[this.#chunkOf(offset)];
    return chunk !== undefined && chunk.values[positionIn(chunk, offset) * COLUMNS] === offset;
  }

  get(offset: number): JobRow | undefined {
    const chunk = this.#chunks[this.#chunkOf(offset)];
    if (chunk === undefined) return undefined;
    const position = positionIn(chunk, offset);
    return chunk.values[position * COLUMNS] === offset ? rowAt(chunk, position) : undefined;
  }

  set(row: JobRow): void {
    const { offset, timeMs } = row;
    let at = this.#chunkOf(offset);
    if (at === this.#chunks.length) at -= 1;
    const last = this.#chunks[at];
    // Most jobs arrive in log order. Starting a new chunk instead of splitting keeps the chunks full.
    const isPastEnd =
      last === undefined || (last.rows === ROWS_MAX && offset > last.values[(last.rows - 1) * COLUMNS]!);
    if (isPastEnd) {
      at += 1;
      this.#chunks.splice(at, 0, emptyChunk(this.#owner));
    } else if (last.rows === ROWS_MAX && !this.has(offset)) {
      this.#split(at);
      if (offset > this.#chunks[at]!.values[(this.#chunks[at]!.rows - 1) * COLUMNS]!) at += 1;
    }
    const chunk = this.#own(at);
    const position = positionIn(chunk, offset);
    const { values } = chunk;
    const start = position * COLUMNS;
    if (position === chunk.rows || values[start] !== offset) {
      values.copyWithin(start + COLUMNS, start, chunk.rows * COLUMNS);
      chunk.rows += 1;
      this.#size += 1;
    }
    const { grant, readyMs = -1, deliveries, losses, keyHash, copy, standing } = row;
    const [group, letter] = [copy?.group ?? 0, copy?.offset ?? 0];
    values.set([offset, grant, timeMs, deliveries, losses, keyHash, group, letter, readyMs], start);
    values[start + STANDING] = packStanding(standing);
    chunk.earliestMs = Math.min(chunk.earliestMs, timeMs);
  }

  delete(offset: number): void {
    if (!this.has(offset)) return;
    const at = this.#chunkOf(offset);
    const chunk = this.#own(at);
    const start = positionIn(chunk, offset) * COLUMNS;
    chunk.values.copyWithin(start, start + COLUMNS, chunk.rows * COLUMNS);
    // The sentinel -1 after the last row matches no offset.
    chunk.rows -= 1;
    chunk.values[chunk.rows * COLUMNS] = -1;
    this.#size -= 1;
    if (chunk.rows === 0) this.#chunks.splice(at, 1);
    else if (!this.#merge(at)) this.#merge(at - 1);
  }

  /**
   * Joins a chunk with the next one if the result is at most half full. Otherwise each job that stays behind, such as a
   * reminder among urgent jobs, would keep a chunk of its own. @returns whether it did.
   */
  #merge(at: number): boolean {
    const [low, high] = [this.#chunks[at], this.#chunks[at + 1]];
    if (low === undefined || high === undefined || low.rows + high.rows > ROWS_MAX / 2) return false;
    const chunk = this.#own(at);
    // The sentinel is copied too.
    chunk.values.set(high.values.subarray(0, high.rows * COLUMNS + 1), chunk.rows * COLUMNS);
    chunk.rows += high.rows;
    chunk.earliestMs = Math.min(chunk.earliestMs, high.earliestMs);
    this.#chunks.splice(at + 1, 1);
    return true;
  }

  /**
   * Removes the rows below an offset that have no dead letter and are not carried, a chunk at a time.
   * @returns how many were removed.
   */
  trim(before: number, carried?: CarriedJobs): number {
    const size = this.#size;
    const end = this.#chunkOf(before);
    const below = this.#chunks.slice(0, end);
    const kept = below.map((chunk) => this.#withCopies(chunk, carried));
    for (const [at, { rows }] of below.entries()) this.#size -= rows - kept[at]!.rows;
    this.#chunks = [...kept.filter(({ rows }) => rows > 0), ...this.#chunks.slice(end)];
    // The remaining rows below the offset are all in one chunk.
    const first = this.#chunks[this.#chunkOf(before)]?.values[0] ?? before;
    for (const offset of this.offsetsIn({ first, last: before - 1 })) {
      if (this.get(offset)!.copy === undefined && carried?.has(offset) !== true) this.delete(offset);
    }
    return size - this.#size;
  }

  #withCopies(chunk: Chunk, carried: CarriedJobs | undefined): Chunk {
    if (carried !== undefined && chunk.carriedIn === carried.epoch) return chunk;
    const { values, rows, earliestMs } = chunk;
    const starts: number[] = [];
    for (let start = 0; start < rows * COLUMNS; start += COLUMNS) {
      if (values[start + GROUP] !== 0 || carried?.has(values[start]!) === true) starts.push(start);
    }
    if (starts.length === rows) return chunk;
    if (starts.length === 0) return { ...chunk, rows: 0 };
    const kept = emptyChunk(this.#owner);
    for (const [at, start] of starts.entries()) kept.values.set(values.subarray(start, start + COLUMNS), at * COLUMNS);
    return { ...kept, rows: starts.length, earliestMs };
  }

  /** Iterates over the rows from an offset on. The table must not change during the iteration. */
  *from(offset = 0): Generator<JobRow> {
    for (let at = this.#chunkOf(offset); at < this.#chunks.length; at += 1) {
      const chunk = this.#chunks[at]!;
      for (let position = positionIn(chunk, offset); position < chunk.rows; position += 1) yield rowAt(chunk, position);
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

  /** The first `max` offsets in a range that are not carried. A trim may pass a million rows that are. */
  uncarried(carried: CarriedJobs, { first, last }: OffsetRange, max: number): readonly number[] {
    const offsets: number[] = [];
    for (let at = this.#chunkOf(first); at < this.#chunks.length; at += 1) {
      const chunk = this.#chunks[at]!;
      if (chunk.carriedIn === carried.epoch) continue;
      const [start, found] = [positionIn(chunk, first), offsets.length];
      for (let position = start; position < chunk.rows; position += 1) {
        const offset = chunk.values[position * COLUMNS]!;
        if (offset > last || (!carried.has(offset) && offsets.push(offset) === max)) return offsets;
      }
      if (start === 0 && offsets.length === found) chunk.carriedIn = carried.epoch;
    }
    return offsets;
  }

  /** Like from(), but only the rows with a time in [fromMs, toMs). */
  *within(fromMs: number, toMs: number, offset = 0): Generator<JobRow> {
    for (let at = this.#chunkOf(offset); at < this.#chunks.length; at += 1) {
      const chunk = this.#chunks[at]!;
      if (chunk.earliestMs >= toMs) continue;
      for (let position = positionIn(chunk, offset); position < chunk.rows; position += 1) {
        const timeMs = chunk.values[position * COLUMNS + TIME]!;
        if (fromMs <= timeMs && timeMs < toMs) yield rowAt(chunk, position);
      }
    }
  }

  /**
   * Summarizes the rows with a time before `timeMs`. A node calls it for many partitions in one event-loop tick, so it
   * scans only the chunks that have changed, or in which a row has become due.
   */
  dueBefore(timeMs: number): DueRows {
    const all = { count: 0, sinceMs: Infinity, firstUndated: Infinity, firstDelivered: Infinity };
    for (const chunk of this.#chunks) {
      if (chunk.summary === undefined || timeMs <= chunk.summary.afterMs || timeMs > chunk.summary.untilMs)
        chunk.summary = summaryOf(chunk, timeMs);
      const { count, sinceMs, firstUndated, firstDelivered } = chunk.summary;
      all.count += count;
      all.sinceMs = Math.min(all.sinceMs, sinceMs);
      all.firstUndated = Math.min(all.firstUndated, firstUndated);
      all.firstDelivered = Math.min(all.firstDelivered, firstDelivered);
    }
    return all;
  }

  /** The lowest offset, from `from` on, of the rows' dead letters in a Raft group, or Infinity. */
  firstLetter(group: number, from: number): number {
    let first = Number.POSITIVE_INFINITY;
    for (const { values, rows } of this.#chunks) {
      for (let at = GROUP; at < rows * COLUMNS; at += COLUMNS) {
        if (values[at] === group && values[at + 1]! >= from) first = Math.min(first, values[at + 1]!);
      }
    }
    return first;
  }

  /** The rows that have a standing. The table must not change during the iteration. */
  *standings(): Generator<JobRow> {
    for (const chunk of this.#chunks) {
      for (let position = 0; position < chunk.rows; position += 1) {
        if (chunk.values[position * COLUMNS + STANDING] !== 0) yield rowAt(chunk, position);
      }
    }
  }

  /** A copy-on-write clone. */
  copy(): JobTable {
    const copy = new JobTable();
    copy.#chunks = [...this.#chunks];
    copy.#size = this.#size;
    // With a new token, neither table owns the shared chunks.
    this.#owner = {};
    return copy;
  }

  *encode(writer: ByteWriter, hasReadyTimes = false): Chunked<void> {
    writer.varint(this.#size);
    let [before, count] = [0, 0];
    for (const { offset, grant, timeMs, readyMs = -1, deliveries, losses, keyHash, copy } of this.from()) {
      for (const number of [offset - before, grant, timeMs, deliveries, losses, keyHash]) writer.varint(number);
      // No Raft group has the id 0.
      writer.varint(copy?.group ?? 0);
      if (copy !== undefined) writer.varint(copy.offset);
      if (hasReadyTimes) writer.varint(readyMs + 1);
      before = offset;
      count += 1;
      if (count % ROWS_PER_YIELD === 0) yield;
    }
  }

  static *decode(reader: ByteReader, hasReadyTimes = false): Chunked<JobTable> {
    const rows = new JobTable();
    let offset = 0;
    for (let left = reader.varint(); left > 0; left -= 1) {
      offset += reader.varint();
      const [grant, timeMs, deliveries] = [reader.varint(), reader.varint(), reader.varint()];
      const [losses, keyHash, group] = [reader.varint(), reader.varint(), reader.varint()];
      const copy = group === 0 ? undefined : { group, offset: reader.varint() };
      const readyMs = hasReadyTimes ? reader.varint() - 1 : -1;
      rows.set({ offset, grant, timeMs, readyMs, deliveries, losses, keyHash, copy });
      if (left % ROWS_PER_YIELD === 0) yield;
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

  /** Returns a chunk that may be changed. */
  #own(at: number): Chunk {
    const chunk = this.#chunks[at]!;
    const own = chunk.owner === this.#owner ? chunk : { ...chunk, owner: this.#owner, values: chunk.values.slice() };
    own.summary = undefined;
    own.carriedIn = undefined;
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
  // The extra row is the sentinel.
  const values = new Float64Array((ROWS_MAX + 1) * COLUMNS).fill(-1);
  return { owner, values, rows: 0, earliestMs: Number.POSITIVE_INFINITY, summary: undefined, carriedIn: undefined };
}

function summaryOf({ values, rows }: Chunk, beforeMs: number): Summary {
  let [count, sinceMs, firstUndated, firstDelivered] = [0, Infinity, Infinity, Infinity];
  let [afterMs, untilMs] = [-Infinity, Infinity];
  for (let start = 0; start < rows * COLUMNS; start += COLUMNS) {
    const [offset, timeMs, readyMs] = [values[start]!, values[start + TIME]!, values[start + READY]!];
    if (values[start + DELIVERIES]! > 0) firstDelivered = Math.min(firstDelivered, offset);
    if (timeMs < beforeMs) {
      count += 1;
      afterMs = Math.max(afterMs, timeMs);
    } else untilMs = Math.min(untilMs, timeMs);
    const fromMs = readyMs < 0 ? timeMs : readyMs;
    if (fromMs === 0) firstUndated = Math.min(firstUndated, offset);
    else if (readyMs > 0 || timeMs < beforeMs) sinceMs = Math.min(sinceMs, fromMs);
  }
  return { count, sinceMs, firstUndated, firstDelivered, afterMs, untilMs };
}

/** The position in the chunk where the row of an offset is, or would be inserted. */
function positionIn({ values, rows }: Chunk, offset: number): number {
  let [low, high] = [0, rows];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (values[middle * COLUMNS]! < offset) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** Reads by index, because a subarray or a spread is many times slower. */
function rowAt({ values }: Chunk, position: number): JobRow {
  const start = position * COLUMNS;
  const group = values[start + GROUP]!;
  const readyMs = values[start + READY]!;
  return {
    offset: values[start]!,
    grant: values[start + 1]!,
    timeMs: values[start + TIME]!,
    readyMs: readyMs < 0 ? undefined : readyMs,
    deliveries: values[start + DELIVERIES]!,
    losses: values[start + 4]!,
    keyHash: values[start + 5]!,
    copy: group === 0 ? undefined : { group, offset: values[start + GROUP + 1]! },
    standing: unpackStanding(values[start + STANDING]!),
  };
}
