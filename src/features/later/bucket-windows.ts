/**
 * Sorts the batches of a bucket in bounded memory. Each target has a window: all its batches within a range of the due
 * order. Normally that is the whole minute. When the index is full, the longest windows lose their latest batches.
 */
import { firstWhere } from '../../base/binary-search.ts';
import { type Chunked, sortedInChunks } from '../../base/chunks.ts';
import { BucketRows, NO_BATCHES } from './bucket-rows.ts';
import { type Due, isAfter } from './machine/index.ts';
import type { DelayedBatch } from './records.ts';

/** A window is never changed, so it stays usable while the next one is built. */
export interface Window {
  /** The position after which the window begins. */
  readonly after: Due;
  /** Its last position. Absent: it extends to the end of the bucket. */
  readonly last?: Due;
  readonly rows: BucketRows;
  /** The row numbers in due order. */
  readonly order: readonly number[];
}

export const START: Due = { dueMs: -1, id: 0 };
/** Rows that are sorted or copied in one event-loop tick. */
const ROWS_AT_ONCE = 1_000;

/** Whether the window has the batch that follows a position, if there is one. */
export function continues({ after, last }: Window, position: Due): boolean {
  return !isAfter(after, position) && (last === undefined || isAfter(last, position));
}

/** The index in `order` of the first batch after a position. */
export function indexAfter({ rows, order }: Window, position: Due): number {
  return firstWhere(0, order.length, (at) => isAfter(rows.entry(order[at]!), position));
}

export class WindowBuilder {
  rows: BucketRows;
  readonly windows: Map<number, Window>;
  /** The unsorted rows of each target. */
  readonly #added = new Map<number, number[]>();

  constructor(rows: BucketRows, windows: Iterable<readonly [number, Window]>) {
    this.rows = rows;
    this.windows = new Map(windows);
  }

  /** Adds a batch, unless it lies outside its target's window. */
  add(delayed: DelayedBatch): void {
    const { target } = delayed;
    if (!this.windows.has(target)) this.windows.set(target, { after: START, rows: this.rows, order: [] });
    const { after, last } = this.windows.get(target)!;
    if (!isAfter(delayed, after) || (last !== undefined && isAfter(delayed, last))) return;
    const added = this.#added.get(target);
    if (added === undefined) this.#added.set(target, [this.rows.add(delayed)]);
    else added.push(this.rows.add(delayed));
  }

  /** Sorts the added batches into their windows. */
  *sort(): Chunked<void> {
    const { rows } = this;
    let sorted = 0;
    for (const [target, added] of this.#added) {
      const window = this.windows.get(target)!;
      const order = yield* sortedInChunks(window.order.concat(added), (a, b) => rows.compare(a, b));
      // The newest copy of each batch is kept, because older ones may be trimmed.
      let kept = 0;
      for (const row of order) {
        if (kept > 0 && rows.idOf(order[kept - 1]!) === rows.idOf(row)) rows.release(row);
        else order[kept++] = row;
      }
      order.length = kept;
      this.windows.set(target, { ...window, order });
      // Sorting a short list does not yield by itself, and there may be hundreds.
      sorted += kept;
      if (sorted < ROWS_AT_ONCE) continue;
      sorted = 0;
      yield;
    }
    this.#added.clear();
  }

  /** Shortens the longest windows until `size` rows remain, or one for each target. */
  *shrink(size: number): Chunked<void> {
    yield* this.sort();
    const lengths = [...this.windows.values()].map(({ order }) => order.length);
    const share = Math.max(1, fairShare(lengths, size));
    const rows = new BucketRows(NO_BATCHES);
    for (const [target, window] of this.windows) {
      const order: number[] = [];
      for (const row of window.order.slice(0, share)) {
        order.push(rows.addEntry(this.rows.entry(row)));
        if (rows.size % ROWS_AT_ONCE === 0) yield;
      }
      const isCut = order.length < window.order.length;
      this.windows.set(target, { ...window, rows, order, ...(isCut && { last: rows.entry(order.at(-1)!) }) });
    }
    this.rows = rows;
  }
}

/** The greatest length to which lists can be cut so that together they have at most `total` items. */
function fairShare(lengths: readonly number[], total: number): number {
  let left = total;
  for (const [at, length] of [...lengths].sort((a, b) => a - b).entries()) {
    const share = Math.floor(left / (lengths.length - at));
    if (length > share) return share;
    left -= length;
  }
  return total;
}
