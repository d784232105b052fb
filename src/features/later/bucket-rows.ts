/** The index of a bucket. Millions of batches may be due in one minute, so each takes 56 bytes outside the heap. */
import { readBatchHeader } from '../../protocol/index.ts';
import type { Identity } from './ids.ts';
import type { DelayedBatch } from './records.ts';

export interface BucketEntry extends Identity, Pick<DelayedBatch, 'offset' | 'isCommitted'> {
  readonly records: number;
  readonly bytes: number;
  /** The whole batch, if the cache had room for it. */
  readonly cached: DelayedBatch | undefined;
}

/** The size of all cached batches. */
export interface CacheUsage {
  bytes: number;
}

/** A cache usage that is always over the limit, so that no batch bytes are kept in memory. */
export const NO_BATCHES: CacheUsage = { bytes: Number.POSITIVE_INFINITY };

const CACHED_BYTES_MAX = 32 * 1024 * 1024;
const [DUE_MS, ID, OFFSET, RECORDS, BYTES, TIMELINE, IS_COMMITTED] = [0, 1, 2, 3, 4, 5, 6];
const COLUMNS = 7;
const PAGE_ROWS = 256;
const NO_TIMELINE = -1;

export class BucketRows {
  readonly #usage: CacheUsage;
  readonly #pages: Float64Array[] = [];
  readonly #importedIds = new Map<number, string>();
  readonly #cached = new Map<number, DelayedBatch>();
  #size = 0;
  #isCaching = true;

  constructor(usage: CacheUsage) {
    this.#usage = usage;
  }

  get size(): number {
    return this.#size;
  }

  /** @returns the number of the new row. */
  add(delayed: DelayedBatch): number {
    const { dueMs, id, offset, batch, timeline, importedId, isCommitted } = delayed;
    const records = readBatchHeader(batch).recordCount;
    const row = this.addEntry({ dueMs, id, offset, records, bytes: batch.length, timeline, importedId, isCommitted });
    if (this.#isCaching && this.#usage.bytes + batch.length <= CACHED_BYTES_MAX) {
      this.#usage.bytes += batch.length;
      this.#cached.set(row, delayed);
    }
    return row;
  }

  /** Adds a row without its batch. @returns its number. */
  addEntry(entry: Omit<BucketEntry, 'cached'>): number {
    const { dueMs, id, offset, records, bytes, timeline = NO_TIMELINE, importedId, isCommitted } = entry;
    const row = this.#size;
    const page = Math.floor(row / PAGE_ROWS);
    this.#pages[page] ??= new Float64Array(PAGE_ROWS * COLUMNS);
    this.#pages[page].set(
      [dueMs, id, offset, records, bytes, timeline, Number(isCommitted)],
      (row % PAGE_ROWS) * COLUMNS,
    );
    this.#size += 1;
    if (importedId !== undefined) this.#importedIds.set(row, importedId);
    return row;
  }

  entry(row: number): BucketEntry {
    const timeline = this.#get(row, TIMELINE);
    return {
      dueMs: this.#get(row, DUE_MS),
      id: this.idOf(row),
      offset: this.#get(row, OFFSET),
      records: this.#get(row, RECORDS),
      bytes: this.#get(row, BYTES),
      timeline: timeline === NO_TIMELINE ? undefined : timeline,
      importedId: this.#importedIds.get(row),
      isCommitted: this.#get(row, IS_COMMITTED) === 1,
      cached: this.#cached.get(row),
    };
  }

  idOf(row: number): number {
    return this.#get(row, ID);
  }

  /** Orders rows by due time and id, and the copies of one batch from the newest to the oldest. */
  compare(a: number, b: number): number {
    return this.#difference(a, b, DUE_MS) || this.#difference(a, b, ID) || this.#difference(b, a, OFFSET);
  }

  /** Removes the rows that were added since the index had this size. */
  truncate(size: number): void {
    for (let row = size; row < this.#size; row += 1) {
      this.release(row);
      this.#importedIds.delete(row);
    }
    this.#size = size;
  }

  /** Frees the cached batch of a row. */
  release(row: number): void {
    if (this.#cached.delete(row)) this.#usage.bytes -= this.#get(row, BYTES);
  }

  /** Frees all cached batches, and caches no more. */
  releaseAll(): void {
    this.#isCaching = false;
    for (const { batch } of this.#cached.values()) this.#usage.bytes -= batch.length;
    this.#cached.clear();
  }

  #difference(a: number, b: number, column: number): number {
    return this.#get(a, column) - this.#get(b, column);
  }

  #get(row: number, column: number): number {
    return this.#pages[Math.floor(row / PAGE_ROWS)]![(row % PAGE_ROWS) * COLUMNS + column]!;
  }
}
