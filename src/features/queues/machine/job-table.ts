/** A table of postponed or dead jobs, sorted by offset. A partition can have millions of them. See RowChunks. */
import type { ByteReader, ByteWriter } from '../../../base/byte-fields.ts';
import type { Chunked } from '../../../base/chunks.ts';
import type { CarriedJobs } from './carried.ts';
import type { OffsetRange } from './offset-set.ts';
import { type Chunk, positionIn, RowChunks } from './row-chunks.ts';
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
  /** The job's standing, which encode() leaves out. See standings(). */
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

interface Cache {
  summary?: Summary;
  /** The epoch in which all rows of the chunk were found to be carried. */
  carriedIn?: object;
}

type JobChunk = Chunk<Cache>;

/** The columns. GROUP and LETTER are 0 without a dead letter, and READY is -1 without `readyMs`. */
const [OFFSET, GRANT, TIME, DELIVERIES, LOSSES, KEY_HASH, GROUP, LETTER, READY, STANDING] = [
  0, 1, 2, 3, 4, 5, 6, 7, 8, 9,
];
/** How many rows are encoded or decoded between two yields. */
const ROWS_PER_YIELD = 2_000;

export class JobTable {
  #chunks = new RowChunks<Cache>();

  get size(): number {
    return this.#chunks.size;
  }

  /** The lowest offset, or Infinity if the table is empty. */
  get first(): number {
    const [chunk] = this.#chunks.all;
    return chunk === undefined ? Number.POSITIVE_INFINITY : chunk.columns[OFFSET]!.at(0);
  }

  has(offset: number): boolean {
    return this.#chunks.has(offset);
  }

  get(offset: number): JobRow | undefined {
    return this.#chunks.read(offset, rowAt);
  }

  set({ offset, grant, timeMs, readyMs = -1, deliveries, losses, keyHash, copy, standing }: JobRow): void {
    const [group, letter, packed] = [copy?.group ?? 0, copy?.offset ?? 0, packStanding(standing)];
    this.#chunks.set([offset, grant, timeMs, deliveries, losses, keyHash, group, letter, readyMs, packed]);
  }

  delete(offset: number): void {
    this.#chunks.delete(offset);
  }

  /** Removes the rows below an offset that have no dead letter and are not carried. @returns how many were removed. */
  trim(before: number, carried?: CarriedJobs): number {
    const { size } = this;
    this.#chunks.thin(this.#chunks.indexOf(before) + 1, ({ columns, rows, cache }) => {
      if (carried !== undefined && cache?.carriedIn === carried.epoch) return undefined;
      const [offsets, groups] = [columns[OFFSET]!, columns[GROUP]!];
      const kept: number[] = [];
      for (let position = 0; position < rows; position += 1) {
        const offset = offsets.at(position);
        if (offset >= before || groups.at(position) !== 0 || carried?.has(offset) === true) kept.push(position);
      }
      return kept;
    });
    return size - this.size;
  }

  /** Iterates over the rows from an offset on. The table must not change during the iteration. */
  *from(offset = 0): Generator<JobRow> {
    const { all } = this.#chunks;
    for (let at = this.#chunks.indexOf(offset); at < all.length; at += 1) {
      const chunk = all[at]!;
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
    const { all } = this.#chunks;
    for (let at = this.#chunks.indexOf(first); at < all.length; at += 1) {
      const chunk = all[at]!;
      if (chunk.cache?.carriedIn === carried.epoch) continue;
      const [start, found] = [positionIn(chunk, first), offsets.length];
      for (let position = start; position < chunk.rows; position += 1) {
        const offset = chunk.columns[OFFSET]!.at(position);
        if (offset > last || (!carried.has(offset) && offsets.push(offset) === max)) return offsets;
      }
      if (start === 0 && offsets.length === found) cacheOf(chunk).carriedIn = carried.epoch;
    }
    return offsets;
  }

  /** Like from(), but only the rows with a time in [fromMs, toMs). */
  *within(fromMs: number, toMs: number, offset = 0): Generator<JobRow> {
    const { all } = this.#chunks;
    for (let at = this.#chunks.indexOf(offset); at < all.length; at += 1) {
      const chunk = all[at]!;
      const times = chunk.columns[TIME]!;
      if (times.least >= toMs) continue;
      for (let position = positionIn(chunk, offset); position < chunk.rows; position += 1) {
        const timeMs = times.at(position);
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
    for (const chunk of this.#chunks.all) {
      const { count, sinceMs, firstUndated, firstDelivered } = cachedSummaryOf(chunk, timeMs);
      all.count += count;
      all.sinceMs = Math.min(all.sinceMs, sinceMs);
      all.firstUndated = Math.min(all.firstUndated, firstUndated);
      all.firstDelivered = Math.min(all.firstDelivered, firstDelivered);
    }
    return all;
  }

  /** How many rows below an offset have a time before `timeMs`. */
  countBelow(offset: number, timeMs: number): number {
    const { all } = this.#chunks;
    const end = this.#chunks.indexOf(offset);
    let count = 0;
    for (let at = 0; at < end; at += 1)
      count += timeMs === Number.POSITIVE_INFINITY ? all[at]!.rows : cachedSummaryOf(all[at]!, timeMs).count;
    const last = all[end];
    for (let position = last === undefined ? 0 : positionIn(last, offset); position > 0; position -= 1) {
      if (last!.columns[TIME]!.at(position - 1) < timeMs) count += 1;
    }
    return count;
  }

  /** The lowest offset, from `from` on, of the rows' dead letters in a Raft group, or Infinity. */
  firstLetter(group: number, from: number): number {
    let first = Number.POSITIVE_INFINITY;
    for (const { columns, rows } of this.#chunks.all) {
      const [groups, letters] = [columns[GROUP]!, columns[LETTER]!];
      if (groups.isOnly(0)) continue;
      for (let position = 0; position < rows; position += 1) {
        const letter = letters.at(position);
        if (groups.at(position) === group && letter >= from) first = Math.min(first, letter);
      }
    }
    return first;
  }

  /** The offsets of the rows that have a dead letter and one of these key hashes. */
  withLetters(keyHashes: ReadonlySet<number>): readonly number[] {
    const offsets: number[] = [];
    // Most calls have one key, and comparing is much faster than a lookup.
    const [least, most] = [Math.min(...keyHashes), Math.max(...keyHashes)];
    for (const { columns, rows } of this.#chunks.all) {
      const [groups, keys] = [columns[GROUP]!, columns[KEY_HASH]!];
      if (groups.isOnly(0) || keys.isOnly(0)) continue;
      for (let position = 0; position < rows; position += 1) {
        const keyHash = keys.at(position);
        if (keyHash < least || keyHash > most || !keyHashes.has(keyHash)) continue;
        if (groups.at(position) !== 0) offsets.push(columns[OFFSET]!.at(position));
      }
    }
    return offsets;
  }

  /** The rows that have a standing. The table must not change during the iteration. */
  *standings(): Generator<JobRow> {
    for (const chunk of this.#chunks.all) {
      const standings = chunk.columns[STANDING]!;
      if (standings.isOnly(0)) continue;
      for (let position = 0; position < chunk.rows; position += 1) {
        if (standings.at(position) !== 0) yield rowAt(chunk, position);
      }
    }
  }

  /** A copy-on-write clone. */
  copy(): JobTable {
    const copy = new JobTable();
    copy.#chunks = this.#chunks.copy();
    return copy;
  }

  *encode(writer: ByteWriter, hasReadyTimes = false): Chunked<void> {
    writer.varint(this.size);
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
}

function cacheOf(chunk: JobChunk): Cache {
  chunk.cache ??= {};
  return chunk.cache;
}

function cachedSummaryOf(chunk: JobChunk, timeMs: number): Summary {
  const cache = cacheOf(chunk);
  if (cache.summary === undefined || timeMs <= cache.summary.afterMs || timeMs > cache.summary.untilMs)
    cache.summary = summaryOf(chunk, timeMs);
  return cache.summary;
}

function summaryOf({ columns, rows }: JobChunk, beforeMs: number): Summary {
  const offsets = columns[OFFSET]!;
  const [times, readyTimes, deliveries] = [columns[TIME]!, columns[READY]!, columns[DELIVERIES]!];
  let [count, sinceMs, firstUndated, firstDelivered] = [0, Infinity, Infinity, Infinity];
  let [afterMs, untilMs] = [-Infinity, Infinity];
  // A new leader summarizes all chunks in one tick, and those of reminders need no scan.
  if (times.least >= Math.max(1, beforeMs) && readyTimes.isOnly(-1) && deliveries.isOnly(0))
    return { count, sinceMs, firstUndated, firstDelivered, afterMs, untilMs: times.least };
  for (let position = 0; position < rows; position += 1) {
    const timeMs = times.at(position);
    const readyMs = readyTimes.at(position);
    if (firstDelivered === Infinity && deliveries.at(position) > 0) firstDelivered = offsets.at(position);
    if (timeMs < beforeMs) {
      count += 1;
      afterMs = Math.max(afterMs, timeMs);
    } else untilMs = Math.min(untilMs, timeMs);
    const fromMs = readyMs < 0 ? timeMs : readyMs;
    if (fromMs === 0) firstUndated = Math.min(firstUndated, offsets.at(position));
    else if (readyMs > 0 || timeMs < beforeMs) sinceMs = Math.min(sinceMs, fromMs);
  }
  return { count, sinceMs, firstUndated, firstDelivered, afterMs, untilMs };
}

function rowAt({ columns }: JobChunk, position: number): JobRow {
  const group = columns[GROUP]!.at(position);
  const readyMs = columns[READY]!.at(position);
  return {
    offset: columns[OFFSET]!.at(position),
    grant: columns[GRANT]!.at(position),
    timeMs: columns[TIME]!.at(position),
    readyMs: readyMs < 0 ? undefined : readyMs,
    deliveries: columns[DELIVERIES]!.at(position),
    losses: columns[LOSSES]!.at(position),
    keyHash: columns[KEY_HASH]!.at(position),
    copy: group === 0 ? undefined : { group, offset: columns[LETTER]!.at(position) },
    standing: unpackStanding(columns[STANDING]!.at(position)),
  };
}
