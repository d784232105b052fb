/** One time bucket of a partition of `.later`, loaded from the log: the batches that are due in one minute. */

import { runInChunks, sortedInChunks } from '../../base/chunks.ts';
import type { Timers } from '../../base/env.ts';
import { SerialQueue } from '../../base/serial-queue.ts';
import { recordsOf, unreadable } from '../../broker/stored-records.ts';
import type { StreamLog } from '../../node/index.ts';
import { BATCH_RECORDS_MAX, type DecodedRecord, LogError, readBatchHeader } from '../../protocol/index.ts';
import { type BucketEntry, BucketRows, type CacheUsage } from './bucket-rows.ts';
import { BUCKET_MS, type DeliveryState, type Due, isAfter, isDelivered } from './machine/index.ts';
import { isDeliveryMark, nameOf, readDelayed } from './records.ts';

export type LaterReads = StreamLog['reads'];

interface Limits {
  readonly after: Due | undefined;
  readonly untilMs: number;
  readonly bytesMax: number;
}

/** Offsets per lookup in the stream index. */
const OFFSETS_AT_ONCE = 10_000;
/** If this many wanted records lie within this many offsets, they are read in one range of this many bytes. */
const NEAR = { records: 16, offsets: 1_000, bytes: 256 * 1024 } as const;
/** Records that are read in one event-loop tick: a million of them may be due at midnight. */
const READ_AT_ONCE = 1_000;
/** Delayed batches per append to a target. */
const BATCHES_MAX = 2_000;

export class Bucket {
  readonly #number: number;
  readonly #rows: BucketRows;
  readonly #timers: Pick<Timers, 'soon'>;
  readonly #name: Uint8Array;
  /** The rows of each target, in due order. */
  readonly #entries = new Map<number, number[]>();
  /** For each target, how many leading entries are known to be delivered or canceled. */
  readonly #skipped = new Map<number, number>();
  readonly #canceled = new Set<number>();
  /** The batches that were delivered out of order. */
  readonly #delivered = new Set<number>();
  #lastOffset = -1;
  /** Every batch that is due by this time has been loaded. */
  #untilMs = -1;
  readonly #loads = new SerialQueue();

  constructor(bucket: number, usage: CacheUsage, timers: Pick<Timers, 'soon'>) {
    this.#number = bucket;
    this.#rows = new BucketRows(usage);
    this.#timers = timers;
    this.#name = nameOf(bucket);
  }

  get targets(): Iterable<number> {
    return this.#entries.keys();
  }

  /** All batches of a target, including those that were delivered or canceled. */
  *entriesOf(target: number): Generator<BucketEntry> {
    for (const row of this.#entries.get(target) ?? []) yield this.#rows.entry(row);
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
  load(reads: LaterReads, untilMs: number): Promise<void> {
    const neededMs = Math.min(untilMs, (this.#number + 1) * BUCKET_MS - 1);
    return this.#loads.run(async () => {
      if (untilMs === Number.POSITIVE_INFINITY) return await this.#load(reads);
      if (neededMs <= this.#untilMs) return;
      await this.#load(reads);
      this.#untilMs = neededMs;
    });
  }

  async #load(reads: LaterReads): Promise<void> {
    const { size } = this.#rows;
    try {
      await this.#read(reads);
    } catch (error) {
      this.#rows.truncate(size);
      throw error;
    }
  }

  async #read(reads: LaterReads): Promise<void> {
    const found = new Map<number, number[]>();
    const canceled: number[] = [];
    const delivered: number[] = [];
    let [lastOffset, left] = [this.#lastOffset, READ_AT_ONCE];
    const pause = async (): Promise<void> => {
      if (left > 0) return;
      left = READ_AT_ONCE;
      await new Promise<void>((resolve) => this.#timers.soon(resolve));
    };
    for (let isMore = true; isMore; ) {
      const offsets = await offsetsAfter(reads, this.#name, lastOffset);
      const visit = (record: DecodedRecord): void => {
        left -= 1;
        if (record.key === undefined || Buffer.compare(record.key, this.#name) !== 0) return;
        const delayed = readDelayed(record);
        if (typeof delayed === 'number') (isDeliveryMark(record) ? delivered : canceled).push(delayed);
        if (typeof delayed !== 'object') return;
        const entries = found.get(delayed.target);
        if (entries === undefined) found.set(delayed.target, [this.#rows.add(delayed)]);
        else entries.push(this.#rows.add(delayed));
      };
      await readAt(reads, offsets, visit, pause);
      lastOffset = offsets.at(-1) ?? lastOffset;
      isMore = offsets.length === OFFSETS_AT_ONCE;
    }
    const sorted = new Map<number, number[]>();
    const byDue = (a: number, b: number): number => this.#rows.compare(a, b);
    for (const [target, entries] of found) {
      const all = (this.#entries.get(target) ?? []).concat(entries);
      sorted.set(target, await runInChunks(sortedInChunks(all, byDue), this.#timers));
      // Sorting a short list does not yield by itself, and there may be hundreds.
      left -= all.length;
      await pause();
    }
    this.#lastOffset = lastOffset;
    for (const id of canceled) this.#canceled.add(id);
    for (const id of delivered) this.#delivered.add(id);
    for (const [target, entries] of sorted) {
      // The newest copy of each batch is kept, because older ones may be trimmed.
      let kept = 0;
      for (const row of entries) {
        if (kept > 0 && this.#rows.idOf(entries[kept - 1]!) === this.#rows.idOf(row)) this.#rows.release(row);
        else entries[kept++] = row;
      }
      entries.length = kept;
      this.#entries.set(target, entries);
      this.#skipped.delete(target);
    }
  }

  /** Frees the cached batches. */
  release(): void {
    this.#rows.releaseAll();
  }

  /** Yields the batches that are neither delivered nor canceled, in due order, starting after `after`. */
  *pending(target: number, state: DeliveryState, after?: Due): Generator<BucketEntry> {
    const entries = this.#entries.get(target) ?? [];
    let at = this.#skipped.get(target) ?? 0;
    const isPending = (entry: BucketEntry): boolean =>
      !isDelivered(state, entry) && !this.#canceled.has(entry.id) && !this.#delivered.has(entry.id);
    for (; at < entries.length && !isPending(this.#rows.entry(entries[at]!)); at += 1) this.#rows.release(entries[at]!);
    this.#skipped.set(target, at);
    if (after !== undefined) at = Math.max(at, indexAfter(this.#rows, entries, after));
    for (; at < entries.length; at += 1) {
      const entry = this.#rows.entry(entries[at]!);
      if (isPending(entry)) yield entry;
    }
  }

  /** The next batches for a target: at least one, if any is due. */
  choose(target: number, state: DeliveryState, { after, untilMs, bytesMax }: Limits): readonly BucketEntry[] {
    const entries: BucketEntry[] = [];
    let [bytes, records] = [0, 0];
    for (const entry of this.pending(target, state, after)) {
      if (entry.dueMs > untilMs) break;
      bytes += entry.bytes;
      records += entry.records;
      const isFull = entries.length === BATCHES_MAX || records > BATCH_RECORDS_MAX || bytes > bytesMax;
      if (isFull && entries.length > 0) break;
      entries.push(entry);
    }
    return entries;
  }

  /** The next due time after this one. Undefined: the bucket has none. */
  nextDueAfter(dueMs: number): number | undefined {
    let next: number | undefined;
    for (const entries of this.#entries.values()) {
      const row = entries[indexAfter(this.#rows, entries, { dueMs, id: Number.MAX_SAFE_INTEGER })];
      if (row !== undefined) next = Math.min(next ?? Number.POSITIVE_INFINITY, this.#rows.entry(row).dueMs);
    }
    return next;
  }
}

/** The index of the first entry after a position. */
function indexAfter(rows: BucketRows, entries: readonly number[], due: Due): number {
  let [low, high] = [0, entries.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (isAfter(rows.entry(entries[middle]!), due)) high = middle;
    else low = middle + 1;
  }
  return low;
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
 * @param pause Awaited between two reads.
 */
export async function readAt(
  reads: Pick<LaterReads, 'read' | 'earliest'>,
  offsets: readonly number[],
  visit: (record: DecodedRecord) => void,
  pause?: () => Promise<void>,
): Promise<void> {
  for (let at = 0; at < offsets.length; ) {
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
    }
    while (at < offsets.length && offsets[at]! < outcome.nextOffset) at += 1;
    await pause?.();
  }
}
