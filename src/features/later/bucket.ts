/** One time bucket of a partition of `.later`, loaded from the log: the batches that are due in one minute. */

import { runInChunks } from '../../base/chunks.ts';
import type { Timers } from '../../base/env.ts';
import { SerialQueue } from '../../base/serial-queue.ts';
import { endOfTick } from '../../base/waits.ts';
import { recordsOf, unreadable } from '../../broker/reads/stored-records.ts';
import type { StreamLog } from '../../node/index.ts';
import { BATCH_RECORDS_MAX, type DecodedRecord, LogError, readBatchHeader } from '../../protocol/index.ts';
import { type BucketEntry, BucketRows, type CacheUsage, NO_BATCHES } from './bucket-rows.ts';
import { continues, indexAfter, START, type Window, WindowBuilder } from './bucket-windows.ts';
import { BUCKET_MS, type DeliveryState, type Due, isAfter, isDelivered } from './machine/index.ts';
import { isDeliveryMark, nameOf, readDelayed } from './records.ts';

export type LaterReads = StreamLog['reads'];

export interface BucketParts {
  readonly reads: LaterReads;
  readonly timers: Pick<Timers, 'soon'>;
  readonly usage: CacheUsage;
  /** Replaces INDEXED_MAX. */
  readonly indexedMax?: number | undefined;
}

interface Limits {
  readonly after: Due | undefined;
  readonly untilMs: number;
  readonly bytesMax: number;
}

/** Batches in the index of one bucket. A larger bucket is read again for each window (bucket-windows.ts). */
const INDEXED_MAX = 2_000_000;
/** The time between two rounds while the next due time lies outside a window. */
const UNINDEXED_POLL_MS = 20;
/** Offsets per lookup in the stream index. */
const OFFSETS_AT_ONCE = 10_000;
/** If this many wanted records lie within this many offsets, they are read in one range of this many bytes. */
const NEAR = { records: 16, offsets: 1_000, bytes: 256 * 1024 } as const;
/** Records that are read in one event-loop tick: a million of them may be due at midnight. */
const READ_AT_ONCE = 250;
/** Delayed batches per append to a target. */
const BATCHES_MAX = 2_000;

export class Bucket {
  readonly #number: number;
  readonly #parts: BucketParts;
  readonly #name: Uint8Array;
  #rows: BucketRows;
  #windows: ReadonlyMap<number, Window> = new Map();
  /** The position up to which all batches are known to be delivered or canceled, by target. */
  readonly #settled = new Map<number, Due>();
  /** The last requested position of each target. Its next window begins there. */
  readonly #cursors = new Map<number, Due>();
  readonly #canceled = new Set<number>();
  /** The batches that were delivered out of order. */
  readonly #delivered = new Set<number>();
  #firstOffset = Number.POSITIVE_INFINITY;
  #lastOffset = -1;
  /** Every batch that is due by this time has been loaded. */
  #untilMs = -1;
  readonly #loads = new SerialQueue();

  constructor(bucket: number, parts: BucketParts) {
    this.#number = bucket;
    this.#parts = parts;
    this.#rows = new BucketRows(parts.usage);
    this.#name = nameOf(bucket);
  }

  get targets(): Iterable<number> {
    return this.#windows.keys();
  }

  /** The offset of the last record that was loaded. */
  get lastOffset(): number {
    return this.#lastOffset;
  }

  /** Whether the log was trimmed past a loaded record. The trim may have taken a cancellation that was not loaded. */
  get isTrimmed(): boolean {
    return this.#firstOffset < this.#parts.reads.earliest;
  }

  /** Visits all batches of a target, including those that were delivered or canceled. */
  async forEach(target: number, visit: (entry: BucketEntry) => void): Promise<void> {
    for await (const [window, position] of this.#windowsAfter(target, START)) {
      const { rows, order } = window;
      for (let at = indexAfter(window, position); at < order.length; at += 1) visit(rows.entry(order[at]!));
    }
  }

  /** The newest copy of the batch at a position, even if it was delivered. */
  async entryAt(target: number, { dueMs, id }: Due): Promise<BucketEntry | undefined> {
    for await (const [window, position] of this.#windowsAfter(target, { dueMs, id: id - 1 })) {
      const row = window.order[indexAfter(window, position)];
      if (row === undefined) continue;
      const entry = window.rows.entry(row);
      return entry.id === id ? entry : undefined;
    }
    return undefined;
  }

  hasDeliveryMark(id: number): boolean {
    return this.#delivered.has(id);
  }

  isCanceled(id: number): boolean {
    return this.#canceled.has(id);
  }

  /**
   * Loads the records that were appended since the last call. They become visible together and already sorted, so that
   * a concurrent choose() skips no batch.
   * @param untilMs Every batch that is due by then is in the log; nothing is read if those were loaded before. Only the
   * delivery round knows such a time. Other callers pass Infinity, which always reads and is not remembered.
   * @throws LogError when the log cannot be read now.
   */
  load(untilMs: number): Promise<void> {
    const neededMs = Math.min(untilMs, (this.#number + 1) * BUCKET_MS - 1);
    return this.#loads.run(async () => {
      if (untilMs === Number.POSITIVE_INFINITY) return await this.#load();
      if (neededMs <= this.#untilMs) return;
      await this.#load();
      this.#untilMs = neededMs;
    });
  }

  async #load(): Promise<void> {
    const { size } = this.#rows;
    try {
      await this.#read(new WindowBuilder(this.#rows, this.#windows), this.#lastOffset);
    } catch (error) {
      this.#rows.truncate(size);
      throw error;
    }
  }

  /** Adds the records after an offset to the builder's windows, which then replace the current ones. */
  async #read(builder: WindowBuilder, afterOffset: number): Promise<void> {
    const { reads, timers, indexedMax = INDEXED_MAX } = this.#parts;
    const earliestNew = new Map<number, Due>();
    const canceled: number[] = [];
    const delivered: number[] = [];
    let lastOffset = afterOffset;
    for (let isMore = true; isMore;) {
      const offsets = await offsetsAfter(reads, this.#name, lastOffset);
      const visit = (record: DecodedRecord): void => {
        if (record.key === undefined || Buffer.compare(record.key, this.#name) !== 0) return;
        this.#firstOffset = Math.min(this.#firstOffset, record.offset);
        const delayed = readDelayed(record);
        if (typeof delayed === 'object') builder.add(delayed);
        if (record.offset <= this.#lastOffset) return;
        if (typeof delayed === 'number') (isDeliveryMark(record) ? delivered : canceled).push(delayed);
        if (typeof delayed !== 'object') return;
        const { target, dueMs, id } = delayed;
        const earliest = earliestNew.get(target);
        if (earliest === undefined || isAfter(earliest, delayed)) earliestNew.set(target, { dueMs, id });
      };
      await readAt(reads, offsets, visit, timers);
      if (builder.rows.size > indexedMax) await runInChunks(builder.shrink(Math.floor(indexedMax / 2)), timers);
      lastOffset = offsets.at(-1) ?? lastOffset;
      isMore = offsets.length === OFFSETS_AT_ONCE;
    }
    await runInChunks(builder.sort(), timers);
    if (builder.rows !== this.#rows) this.#rows.releaseAll();
    [this.#rows, this.#windows, this.#lastOffset] = [builder.rows, builder.windows, lastOffset];
    for (const id of canceled) this.#canceled.add(id);
    for (const id of delivered) this.#delivered.add(id);
    for (const [target, { dueMs, id }] of earliestNew) {
      const before = { dueMs, id: id - 1 };
      if (isAfter(this.#settledOf(target), before)) this.#settled.set(target, before);
    }
  }

  /** Yields the windows of a target from a position on, each with the position after which it continues. */
  async *#windowsAfter(target: number, start: Due): AsyncGenerator<readonly [Window, Due]> {
    if (!this.#windows.has(target)) return;
    for (let position: Due | undefined = start; position !== undefined;) {
      this.#cursors.set(target, position);
      const current = this.#windows.get(target)!;
      const window: Window = continues(current, position) ? current : await this.#reread(target, position);
      yield [window, position];
      position = window.last;
    }
  }

  /** Reads the whole bucket for a target's window after a position. The other targets get new windows too. */
  #reread(target: number, position: Due): Promise<Window> {
    return this.#loads.run(async () => {
      if (!continues(this.#windows.get(target)!, position)) {
        this.#cursors.set(target, position);
        const rows = new BucketRows(NO_BATCHES);
        const empty = (one: number): Window => ({ after: this.#cursors.get(one) ?? START, rows, order: [] });
        const windows = [...this.targets].map((one) => [one, empty(one)] as const);
        await this.#read(new WindowBuilder(rows, windows), -1);
      }
      return this.#windows.get(target)!;
    });
  }

  #settledOf(target: number): Due {
    return this.#settled.get(target) ?? START;
  }

  /** Frees the cached batches. */
  release(): void {
    this.#rows.releaseAll();
  }

  /** Visits the batches that are neither delivered nor canceled, in due order. */
  async forEachPending(target: number, state: DeliveryState, visit: (entry: BucketEntry) => void): Promise<void> {
    for await (const entries of this.#pending(target, state)) for (const entry of entries) visit(entry);
  }

  /** The first `max` pending batches after a position. */
  async firstPending(target: number, state: DeliveryState, max: number, after?: Due): Promise<readonly BucketEntry[]> {
    const first: BucketEntry[] = [];
    for await (const entries of this.#pending(target, state, after)) {
      for (const entry of entries) if (first.push(entry) >= max) return first;
    }
    return first;
  }

  /** Yields the pending batches after a position, one window at a time. */
  async *#pending(target: number, state: DeliveryState, after = START): AsyncGenerator<Iterable<BucketEntry>> {
    const settled = this.#settledOf(target);
    for await (const [window, position] of this.#windowsAfter(target, isAfter(after, settled) ? after : settled)) {
      yield this.#pendingIn(window, position, target, state);
    }
  }

  *#pendingIn(window: Window, position: Due, target: number, state: DeliveryState): Generator<BucketEntry> {
    const { rows, order } = window;
    // A load may have added an earlier batch since the caller began.
    let isSettling = window === this.#windows.get(target) && !isAfter(position, this.#settledOf(target));
    for (let at = indexAfter(window, position); at < order.length; at += 1) {
      const entry = rows.entry(order[at]!);
      if (!isDelivered(state, entry) && !this.#canceled.has(entry.id) && !this.#delivered.has(entry.id)) {
        isSettling = false;
        yield entry;
      } else if (isSettling) {
        rows.release(order[at]!);
        this.#settled.set(target, { dueMs: entry.dueMs, id: entry.id });
      }
    }
  }

  /** The next batches for a target: at least one, if any is due. They all come from one window. */
  async choose(target: number, state: DeliveryState, limits: Limits): Promise<readonly BucketEntry[]> {
    const { after, untilMs, bytesMax } = limits;
    const chosen: BucketEntry[] = [];
    let [bytes, records] = [0, 0];
    for await (const entries of this.#pending(target, state, after)) {
      for (const entry of entries) {
        if (entry.dueMs > untilMs) return chosen;
        bytes += entry.bytes;
        records += entry.records;
        const isFull = chosen.length === BATCHES_MAX || records > BATCH_RECORDS_MAX || bytes > bytesMax;
        if (isFull && chosen.length > 0) break;
        chosen.push(entry);
      }
      if (chosen.length > 0) break;
    }
    return chosen;
  }

  /** The next due time after this one, or a time to ask again. Undefined: the bucket has none. */
  nextDueAfter(dueMs: number): number | undefined {
    const position = { dueMs, id: Number.MAX_SAFE_INTEGER };
    let next = Number.POSITIVE_INFINITY;
    for (const window of this.#windows.values()) {
      const row = window.order[indexAfter(window, position)];
      if (row !== undefined) next = Math.min(next, window.rows.entry(row).dueMs);
      if (!continues(window, position)) next = Math.min(next, dueMs + UNINDEXED_POLL_MS);
    }
    return Number.isFinite(next) ? next : undefined;
  }
}

export function withoutIndex(): LogError {
  return new LogError('NOT_YET', 'This node is still building the index of delayed records.');
}

export async function offsetsAfter(
  reads: LaterReads,
  name: Uint8Array,
  lastOffset: number,
): Promise<readonly number[]> {
  const offsets = await reads.offsetsOf(name, lastOffset, OFFSETS_AT_ONCE);
  if (offsets === undefined) throw withoutIndex();
  if ('kind' in offsets) throw unreadable(lastOffset + 1, offsets.kind);
  return offsets;
}

/**
 * Calls `visit` for the records at these ascending offsets. Erased records are left out.
 * @param timers With them, a long read yields to the event loop.
 */
export async function readAt(
  reads: Pick<LaterReads, 'read' | 'earliest'>,
  offsets: readonly number[],
  visit: (record: DecodedRecord) => void,
  timers?: BucketParts['timers'],
): Promise<void> {
  let yieldAt = READ_AT_ONCE;
  for (let at = 0; at < offsets.length;) {
    const offset = offsets[at]!;
    if (offset < reads.earliest) {
      at += 1;
      continue;
    }
    const isNear = (offsets[at + NEAR.records] ?? Number.POSITIVE_INFINITY) - offset < NEAR.offsets;
    const outcome = await reads.read(offset, isNear ? NEAR.bytes : 1);
    if (outcome.kind !== 'batches') throw unreadable(offset, outcome.kind);
    for (const batch of outcome.batches) {
      const { baseOffset, lastOffsetDelta } = readBatchHeader(batch);
      const end = baseOffset + lastOffsetDelta;
      if (offsets[at] === undefined || offsets[at]! > end) continue;
      const records = recordsOf(batch);
      for (; at < offsets.length && offsets[at]! <= end; at += 1) {
        const record = records?.get(offsets[at]!);
        if (record !== undefined) visit(record);
      }
      if (timers === undefined || at < yieldAt) continue;
      yieldAt = at + READ_AT_ONCE;
      await endOfTick(timers);
    }
    while (at < offsets.length && offsets[at]! < outcome.nextOffset) at += 1;
  }
}
