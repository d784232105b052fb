/**
 * A cache of batches that were read from disk, or of facts about them, for all logs of a node. An item is found by any
 * offset of its batch. When the memory is used up, the oldest items are evicted, but one that was used since its last
 * turn gets a second chance.
 */
import type { Offset } from '../../../storage/index.ts';
import { Fifo } from '../../base/fifo.ts';

/** The offsets of a stored batch. */
export interface BatchRange {
  readonly baseOffset: Offset;
  /** Where the next batch begins. */
  readonly nextOffset: Offset;
}

/** The log that items belong to. */
export interface CachedLog {
  /** See TailCache. Items from before a rewrite are never returned. */
  readonly rewrites: number;
}

interface Slot<T> {
  readonly item: T;
  readonly bytes: number;
  /** The slots of the same log and count of rewrites, including this one, sorted by offset. */
  readonly siblings: Slot<T>[];
  isUsed: boolean;
}

/** Memory of an item besides its bytes. */
const OVERHEAD_BYTES = 512;

export class ReadCache<T extends BatchRange> {
  readonly #bytesMax: number;
  readonly #logs = new WeakMap<CachedLog, { readonly rewrites: number; readonly slots: Slot<T>[] }>();
  /** The slots of all logs, in the order of eviction. */
  readonly #order = new Fifo<Slot<T>>();
  #bytes = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  get(log: CachedLog, offset: Offset): T | undefined {
    const slots = this.#slotsOf(log);
    const slot = slots[countBelow(slots, offset + 1) - 1];
    if (slot === undefined || offset >= slot.item.nextOffset) return undefined;
    slot.isUsed = true;
    return slot.item;
  }

  /** Adds an item unless its batch has one. An item that is larger than the cache stays until the next one is added. */
  add(log: CachedLog, item: T, itemBytes: number): void {
    const siblings = this.#slotsOf(log);
    if (siblings[countBelow(siblings, item.baseOffset)]?.item.baseOffset === item.baseOffset) return;
    const slot = { item, bytes: itemBytes + OVERHEAD_BYTES, siblings, isUsed: false };
    this.#bytes += slot.bytes;
    while (this.#bytes > this.#bytesMax && this.#order.length > 0) this.#evictOldest();
    siblings.splice(countBelow(siblings, item.baseOffset), 0, slot);
    this.#order.push(slot);
  }

  /** Removes an item that turned out to be outdated. Its memory counts until its turn to be evicted. */
  remove(log: CachedLog, item: T): void {
    unlist(this.#slotsOf(log), item);
  }

  #evictOldest(): void {
    const slot = this.#order.shift()!;
    if (slot.isUsed) {
      slot.isUsed = false;
      this.#order.push(slot);
      return;
    }
    this.#bytes -= slot.bytes;
    unlist(slot.siblings, slot.item);
  }

  #slotsOf(log: CachedLog): Slot<T>[] {
    const { rewrites } = log;
    const known = this.#logs.get(log);
    if (known?.rewrites === rewrites) return known.slots;
    const slots: Slot<T>[] = [];
    this.#logs.set(log, { rewrites, slots });
    return slots;
  }
}

function unlist<T extends BatchRange>(slots: Slot<T>[], item: T): void {
  const at = countBelow(slots, item.baseOffset);
  if (slots[at]?.item === item) slots.splice(at, 1);
}

/** Returns how many of the batches begin below an offset. */
function countBelow(slots: readonly Slot<BatchRange>[], offset: Offset): number {
  let low = 0;
  let high = slots.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (slots[middle]!.item.baseOffset < offset) low = middle + 1;
    else high = middle;
  }
  return low;
}
