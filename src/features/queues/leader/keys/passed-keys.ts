/**
 * Keeps the backlog of one key from hiding the other keys. While the read-ahead index is full, the reader passes over
 * the records of keys that have their share of it. A *refill* reads that part of the log again when they run low.
 *
 * A key's indexed records always precede its passed ones, so its order holds.
 */
import { reserveOf } from '../limits.ts';

export interface IndexedKey {
  readonly keyHash: number;
  /** The key's undispatched records in log order, starting at index `at`. */
  readonly offsets: readonly number[];
  readonly at: number;
}

/** One read of the log. */
export interface Pass {
  /**
   * Whether this read is responsible for an undispatched record. To be called in log order.
   * @param key Undefined if the index does not have the record's key.
   */
  takes(key: IndexedKey | undefined, offset: number): boolean;
  /** @param nextOffset The end of the read. */
  finish(nextOffset: number): void;
}

/** A key's share is this fraction of the limit. */
const SHARE = 1 / 4_000;
/** Below this fraction of the limit, all keys are refilled, so that they share the reads. */
const ROOMY = 3 / 4;

export class PassedKeys {
  readonly #limit: number;
  readonly #indexSize: () => number;
  /** The offset from which the records of each key are missing in the index. */
  readonly #missingFrom = new Map<IndexedKey, number>();
  /** The keys that may have run low. */
  readonly #shrunk = new Set<IndexedKey>();
  #end = 0;

  constructor(limit: number, indexSize: () => number) {
    this.#limit = limit;
    this.#indexSize = indexSize;
  }

  /** The records below this offset are indexed, dispatched or passed over. */
  get end(): number {
    return this.#end;
  }

  get size(): number {
    return this.#missingFrom.size;
  }

  has(key: IndexedKey): boolean {
    return this.#missingFrom.has(key);
  }

  /** The keys that may have passed records below an offset. */
  keyHashesBelow(end: number): readonly number[] {
    return [...this.#missingFrom].filter(([, from]) => from < end).map(([{ keyHash }]) => keyHash);
  }

  /** Reports that records of the key may have left the index. */
  noteShrunk(key: IndexedKey): void {
    if (this.#missingFrom.has(key)) this.#shrunk.add(key);
  }

  /** The offset at which the next refill starts, or undefined if none is needed. */
  refillFrom(): number | undefined {
    if (this.#missingFrom.size === 0) return undefined;
    let from: number | undefined;
    const isRoomy = this.#indexSize() < this.#limit * ROOMY;
    for (const key of isRoomy ? this.#missingFrom.keys() : this.#shrunk) {
      if (!isRoomy && sizeOf(key) >= this.#share / 2) this.#shrunk.delete(key);
      else from = Math.min(from ?? Number.POSITIVE_INFINITY, this.#missingFrom.get(key)!);
    }
    return from;
  }

  /** Begins a read of records that no read has seen. */
  advance(): Pass {
    return {
      takes: (key, offset) => key === undefined || (!this.has(key) && this.#hasRoom(key, offset)),
      finish: (nextOffset) => {
        this.#end = nextOffset;
      },
    };
  }

  /** Begins a refill. It serves every key whose missing records start at or after `from`. */
  refill(from: number): Pass {
    const end = this.#end;
    const served = new Map([...this.#missingFrom].filter(([, missingFrom]) => missingFrom >= from));
    return {
      takes: (key, offset) => {
        if (key === undefined || offset < (served.get(key) ?? end) || offset >= end) return false;
        if (!this.#hasRoom(key, offset)) served.delete(key);
        return served.has(key);
      },
      finish: (nextOffset) => {
        for (const [key, missingFrom] of served) {
          this.#missingFrom.set(key, Math.max(missingFrom, nextOffset));
          if (nextOffset < end) continue;
          this.#missingFrom.delete(key);
          this.#shrunk.delete(key);
        }
      },
    };
  }

  /** Even without a reserve a key may have one record, or it would wait for the keys that fill the index. */
  get #share(): number {
    return this.#indexSize() < this.#limit + reserveOf(this.#limit) ? Math.ceil(this.#limit * SHARE) : 1;
  }

  /** If there is no room, the key is passed over from this offset on. */
  #hasRoom(key: IndexedKey, offset: number): boolean {
    const hasRoom = this.#indexSize() < this.#limit || sizeOf(key) < this.#share;
    if (!hasRoom) this.#missingFrom.set(key, offset);
    return hasRoom;
  }
}

function sizeOf({ offsets, at }: IndexedKey): number {
  return offsets.length - at;
}
