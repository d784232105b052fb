/**
 * Caches the pages that readers of streams got, for all logs of a node. A command reads its whole stream, whose records
 * are scattered over the log. A page holds them in one buffer, without the kilobyte that a cached entry costs.
 *
 * Invariant: a page holds all committed records of its stream from its start up to its `nextOffset`.
 *
 *   - Appends and truncations happen after the page.
 *   - A deletion, a trim and retention move the stream's start, and no reader may begin below that start. A page is
 *     found only by its exact start, so it is no longer found once it has a removed record.
 *   - Erasing and snapshots drop all pages of the log, so that erased records do not stay in memory.
 *
 * When the memory is used up, the oldest pages are evicted, but one that was used since its last turn gets a second
 * chance.
 */
import assert from 'node:assert';
import type { Offset } from '../../../storage/index.ts';
import { Fifo } from '../../base/fifo.ts';

export interface CachedPage {
  /** The batches, back to back. They never change. */
  readonly bytes: Uint8Array;
  readonly appendTimes: readonly number[];
  /** The offset after the last batch. */
  readonly nextOffset: Offset;
}

interface Slot {
  readonly key: string;
  /** The slots of the same log, including this one. */
  readonly siblings: Map<string, Slot>;
  /** Undefined once the page was dropped. The slot itself counts until its turn to be evicted. */
  page: CachedPage | undefined;
  isUsed: boolean;
}

/** Memory of a slot and its page besides the key, the batches and their append times. */
const OVERHEAD_BYTES = 512;
const APPEND_TIME_BYTES = 8;

export class StreamPages {
  /** The size of the largest page. A larger one would evict most others. */
  readonly pageBytesMax: number;
  readonly #bytesMax: number;
  readonly #logs = new WeakMap<object, Map<string, Slot>>();
  /** The slots of all logs, in the order of eviction. */
  readonly #order = new Fifo<Slot>();
  #bytes = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
    this.pageBytesMax = bytesMax / 8;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** @param key See pageKey(). */
  get(log: object, key: string): CachedPage | undefined {
    const slot = this.#logs.get(log)?.get(key);
    if (slot !== undefined) slot.isUsed = true;
    return slot?.page;
  }

  /** Adds a page, or replaces a shorter one. */
  set(log: object, key: string, page: CachedPage): void {
    assert(page.bytes.length <= this.pageBytesMax, 'a page fits into the cache');
    const siblings = this.#logs.getOrInsertComputed(log, () => new Map());
    const slot = siblings.get(key) ?? this.#add(siblings, key);
    if (page.nextOffset > (slot.page?.nextOffset ?? 0)) this.#fill(slot, page);
    while (this.#bytes > this.#bytesMax) this.#evictOldest();
  }

  /** Drops all pages of a log. */
  drop(log: object): void {
    for (const slot of this.#logs.get(log)?.values() ?? []) this.#fill(slot, undefined);
    this.#logs.delete(log);
  }

  #add(siblings: Map<string, Slot>, key: string): Slot {
    const slot = { key, siblings, page: undefined, isUsed: false };
    siblings.set(key, slot);
    this.#order.push(slot);
    this.#bytes += OVERHEAD_BYTES + key.length;
    return slot;
  }

  #fill(slot: Slot, page: CachedPage | undefined): void {
    this.#bytes += sizeOf(page) - sizeOf(slot.page);
    slot.page = page;
  }

  #evictOldest(): void {
    const slot = this.#order.shift()!;
    if (slot.isUsed && slot.page !== undefined) {
      slot.isUsed = false;
      this.#order.push(slot);
      return;
    }
    this.#bytes -= OVERHEAD_BYTES + slot.key.length + sizeOf(slot.page);
    slot.siblings.delete(slot.key);
  }
}

/** Names the page of a stream that begins at an offset. The whole name counts, because hashes may collide. */
export function pageKey(name: Uint8Array, start: Offset): string {
  return `${start} ${Buffer.from(name.buffer, name.byteOffset, name.length).toString('latin1')}`;
}

function sizeOf(page: CachedPage | undefined): number {
  return page === undefined ? 0 : page.bytes.length + page.appendTimes.length * APPEND_TIME_BYTES;
}
