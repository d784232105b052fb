/**
 * Which records a compacted partition may lack: all but the latest of each key, and also the latest if it is a
 * tombstone that may be removed. An append with an unknown outcome may have replaced others and been replaced before it
 * was read. It explains a missing record, but never a key without its latest record.
 */
import type { Batch } from './calls.ts';

interface KeyedPlace {
  readonly key: string;
  readonly isTombstone: boolean;
}

/** Appends to a key with an unknown outcome and offset. */
interface Unplaced {
  hasTombstone: boolean;
}

/** The part of a PartitionView that is needed here. */
export interface KeyedBatches {
  readonly compaction: { readonly dropsTombstones: boolean } | undefined;
  readonly batches: readonly Batch[];
  placeOf(batch: Batch): number | undefined;
}

export class Keys {
  readonly #dropsTombstones: boolean;
  /** The records by value. */
  readonly #records = new Map<string, KeyedPlace>();
  readonly #at = new Map<number, KeyedPlace>();
  /** Ascending offsets by key. */
  readonly #places = new Map<string, number[]>();
  readonly #unplaced = new Map<string, Unplaced>();

  constructor(view: KeyedBatches) {
    this.#dropsTombstones = view.compaction?.dropsTombstones === true;
    for (const batch of view.batches) {
      const { keys = [], tombstones = [] } = batch.attempts[0]!.call;
      const place = view.placeOf(batch);
      for (const [at, value] of batch.values.entries()) {
        const key = keys[at] ?? `none: ${value}`;
        const record = { key, isTombstone: tombstones.includes(value) };
        this.#records.set(value, record);
        if (place !== undefined) this.#put(place + at, record);
        else if (!batch.isSurelyNot) this.#mayHave(record);
      }
    }
    for (const places of this.#places.values()) places.sort((a, b) => a - b);
  }

  keyOf(value: string): string | undefined {
    return this.#records.get(value)?.key;
  }

  /**
   * Whether the record at `offset` may be missing from a log that has reached `end`; without `end`: at the end of the
   * run.
   */
  mayBeGone(offset: number, end?: number): boolean {
    const record = this.#at.get(offset);
    // No client was promised this record.
    if (record === undefined) return true;
    const { key, isTombstone } = record;
    const next = firstAfter(this.#places.get(key)!, offset);
    const isSuperseded = next !== undefined && next < (end ?? Number.POSITIVE_INFINITY);
    if (isSuperseded || (isTombstone && this.#dropsTombstones)) return true;
    const unplaced = this.#unplaced.get(key);
    // At the end all remaining records were read, so an unread record can only be the last one of its key if it is a
    // tombstone.
    return unplaced !== undefined && (end !== undefined || (unplaced.hasTombstone && this.#dropsTombstones));
  }

  /** The last record of a key, if it is after `offset` and a tombstone. */
  deletionAfter(key: string, offset: number): number | undefined {
    const last = this.#places.get(key)?.at(-1);
    if (last === undefined || last <= offset) return undefined;
    return this.#at.get(last)?.isTombstone === true ? last : undefined;
  }

  /** Offsets of tombstones that are the last record of their key. */
  *lastDeletions(): Generator<number> {
    for (const key of this.#places.keys()) {
      const deletion = this.deletionAfter(key, -1);
      if (deletion !== undefined) yield deletion;
    }
  }

  #put(offset: number, record: KeyedPlace): void {
    this.#at.set(offset, record);
    const places = this.#places.get(record.key) ?? [];
    this.#places.set(record.key, places);
    places.push(offset);
  }

  #mayHave({ key, isTombstone }: KeyedPlace): void {
    const unplaced = this.#unplaced.get(key) ?? { hasTombstone: false };
    this.#unplaced.set(key, unplaced);
    unplaced.hasTombstone ||= isTombstone;
  }
}

/** Binary search in ascending numbers. */
function firstAfter(places: readonly number[], offset: number): number | undefined {
  let [low, high] = [0, places.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (places[middle]! <= offset) low = middle + 1;
    else high = middle;
  }
  return places[low];
}
