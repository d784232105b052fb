/** The records that are due in one minute, as one partition of `.later` has them. They are read from its log. */
import type { Timers } from '../../base/env.ts';
import { overTurns, sortedInPieces } from '../../base/pieces.ts';
import type { StreamLog } from '../../node/index.ts';
import { BATCH_RECORDS_MAX, type DecodedRecord, LogError, readBatchHeader } from '../../protocol/index.ts';
import { recordsOf, unreadable } from '../queues/dead-letters/letters.ts';
import { type Due, isAfter, isSent, MINUTE_MS, type Way } from './machine/index.ts';
import { nameOf, readWaiting, type Waiting } from './waiting.ts';

export type LaterReads = StreamLog['reads'];

/** A record, whose batch is in memory as long as there is room. */
export interface Item extends Omit<Waiting, 'batch'> {
  readonly records: number;
  readonly bytes: number;
  batch: Uint8Array | undefined;
}

/** Bytes of all batches in memory. */
export interface Held {
  bytes: number;
}

const HELD_BYTES_MAX = 32 * 1024 * 1024;
/** Of the index, in one step. */
const OFFSETS_AT_ONCE = 10_000;
/** Where so many records lie so close together, everything between them is read with them. */
const NEAR = { records: 16, offsets: 1_000, bytes: 256 * 1024 } as const;
/** Records that are read in one turn of the event loop: a million of them may be due at midnight. */
const READ_AT_ONCE = 1_000;
/** Of one lot. */
const ITEMS_MAX = 2_000;

export class Minute {
  readonly minute: number;
  readonly #held: Held;
  readonly #timers: Pick<Timers, 'soon'>;
  readonly #name: Uint8Array;
  /** By target, in due order. */
  readonly #items = new Map<number, Item[]>();
  /** How many of the first ones were sent. */
  readonly #passed = new Map<number, number>();
  readonly #cancelled = new Set<number>();
  #behind = -1;
  /** Everything that is due until then was read. */
  #untilMs = -1;
  #loading: Promise<unknown> = Promise.resolve();
  #isReleased = false;

  constructor(minute: number, held: Held, timers: Pick<Timers, 'soon'>) {
    this.minute = minute;
    this.#held = held;
    this.#timers = timers;
    this.#name = nameOf(minute);
  }

  get targets(): Iterable<number> {
    return this.#items.keys();
  }

  isCancelled(id: number): boolean {
    return this.#cancelled.has(id);
  }

  /**
   * Reads what came since the last call. Records show up all at once and in order: a lot that is chosen meanwhile must
   * not pass one that is still to be read.
   * @param untilMs Everything that is due until then is in the log. If it was read before, there is nothing to do.
   *   Only the delivery round knows such a time. Other callers pass Infinity, which always reads and marks nothing.
   * @throws LogError when the log cannot be read now.
   */
  load(reads: LaterReads, untilMs: number): Promise<void> {
    const neededMs = Math.min(untilMs, (this.minute + 1) * MINUTE_MS - 1);
    const loaded = this.#loading.then(async () => {
      if (untilMs === Number.POSITIVE_INFINITY) return await this.#load(reads);
      if (neededMs <= this.#untilMs) return;
      await this.#load(reads);
      this.#untilMs = neededMs;
    });
    this.#loading = loaded.catch(() => undefined);
    return loaded;
  }

  async #load(reads: LaterReads): Promise<void> {
    const found = new Map<number, Item[]>();
    const release = (): void => {
      for (const items of found.values()) for (const item of items) this.#release(item);
    };
    try {
      await this.#read(reads, found);
    } catch (error) {
      release();
      throw error;
    }
    if (this.#isReleased) release();
  }

  async #read(reads: LaterReads, found: Map<number, Item[]>): Promise<void> {
    const cancelled: number[] = [];
    let [behind, left] = [this.#behind, READ_AT_ONCE];
    const pause = async (): Promise<void> => {
      if (left > 0) return;
      left = READ_AT_ONCE;
      await new Promise<void>((resolve) => this.#timers.soon(resolve));
    };
    for (let isMore = true; isMore; ) {
      const offsets = await offsetsBehind(reads, this.#name, behind);
      const visit = (record: DecodedRecord): void => {
        left -= 1;
        if (record.key === undefined || Buffer.compare(record.key, this.#name) !== 0) return;
        const waiting = readWaiting(record);
        if (typeof waiting === 'number') cancelled.push(waiting);
        if (typeof waiting !== 'object') return;
        const items = found.get(waiting.target);
        if (items === undefined) found.set(waiting.target, [this.#itemOf(waiting)]);
        else items.push(this.#itemOf(waiting));
      };
      await readAt(reads, offsets, visit, pause);
      behind = offsets.at(-1) ?? behind;
      isMore = offsets.length === OFFSETS_AT_ONCE;
    }
    const sorted = new Map<number, Item[]>();
    for (const [target, items] of found) {
      const all = (this.#items.get(target) ?? []).concat(items);
      sorted.set(target, await overTurns(sortedInPieces(all, byDue), this.#timers));
      // A short list takes no turn by itself, and there may be hundreds.
      left -= all.length;
      await pause();
    }
    this.#behind = behind;
    for (const id of cancelled) this.#cancelled.add(id);
    for (const [target, items] of sorted) {
      // Of each one the newest copy: older ones may be trimmed.
      let kept = 0;
      for (const item of items) {
        if (items[kept - 1]?.id === item.id) this.#release(item);
        else items[kept++] = item;
      }
      items.length = kept;
      this.#items.set(target, items);
      this.#passed.delete(target);
    }
  }

  #itemOf({ batch, ...waiting }: Waiting): Item {
    const isHeld = !this.#isReleased && this.#held.bytes + batch.length <= HELD_BYTES_MAX;
    if (isHeld) this.#held.bytes += batch.length;
    const { recordCount: records } = readBatchHeader(batch);
    return { ...waiting, records, bytes: batch.length, batch: isHeld ? batch : undefined };
  }

  /** It is not needed any more. */
  release(): void {
    this.#isReleased = true;
    for (const items of this.#items.values()) for (const item of items) this.#release(item);
  }

  #release(item: Item): void {
    if (item.batch === undefined) return;
    this.#held.bytes -= item.bytes;
    item.batch = undefined;
  }

  /** What a target is still to get, in due order. @param after Only what is due after it. */
  *left(target: number, way: Way, after?: Due): Generator<Item> {
    const items = this.#items.get(target) ?? [];
    let at = this.#passed.get(target) ?? 0;
    const isLeft = (item: Item): boolean => !isSent(way, item) && !this.#cancelled.has(item.id);
    for (; at < items.length && !isLeft(items[at]!); at += 1) this.#release(items[at]!);
    this.#passed.set(target, at);
    if (after !== undefined) at = Math.max(at, placeBehind(items, after));
    for (; at < items.length; at += 1) {
      const item = items[at]!;
      if (isLeft(item)) yield item;
    }
  }

  /** The next batches for a target: at least one, if any is due. */
  choose(target: number, way: Way, { untilMs, bytesMax }: { untilMs: number; bytesMax: number }): readonly Item[] {
    const items: Item[] = [];
    let [bytes, records] = [0, 0];
    for (const item of this.left(target, way)) {
      if (item.dueMs > untilMs) break;
      bytes += item.bytes;
      records += item.records;
      const isFull = items.length === ITEMS_MAX || records > BATCH_RECORDS_MAX || bytes > bytesMax;
      if (isFull && items.length > 0) break;
      items.push(item);
    }
    return items;
  }

  /** When the next record behind this time is due. Undefined: none of this minute. */
  nextBehind(dueMs: number): number | undefined {
    let next: number | undefined;
    for (const items of this.#items.values()) {
      const item = items[placeBehind(items, { dueMs, id: Number.MAX_SAFE_INTEGER })];
      if (item !== undefined && (next === undefined || item.dueMs < next)) next = item.dueMs;
    }
    return next;
  }
}

function byDue(a: Item, b: Item): number {
  return a.dueMs - b.dueMs || a.id - b.id || b.place - a.place;
}

/** Of the first one that is due after this. */
function placeBehind(items: readonly Item[], due: Due): number {
  let [low, high] = [0, items.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (isAfter(items[middle]!, due)) high = middle;
    else low = middle + 1;
  }
  return low;
}

export function withoutIndex(): LogError {
  return new LogError('NOT_YET', 'This node is still building the index of what waits.');
}

export async function offsetsBehind(reads: LaterReads, name: Uint8Array, behind: number): Promise<readonly number[]> {
  const offsets = await reads.offsetsOf(name, behind, OFFSETS_AT_ONCE);
  if (offsets === undefined) throw withoutIndex();
  if ('kind' in offsets) throw unreadable(behind + 1, offsets.kind);
  return offsets;
}

/**
 * Calls `visit` for the records at these offsets, which ascend. What was erased is left out.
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
