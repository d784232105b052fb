/**
 * Which records a compacted partition may lack: all but the latest of each key, and also the latest if it is a
 * tombstone that may be removed. An append with an unknown outcome may have replaced others and been replaced before it
 * was read. It explains a missing record, but never a key without its latest record.
 */
import { firstWhere } from '../../../base/binary-search.ts';
import type { Batch } from './calls.ts';

interface KeyedRecord {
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
  offsetOf(batch: Batch): number | undefined;
}

export class Keys {
  readonly #dropsTombstones: boolean;
  /** The records by value. */
  readonly #records = new Map<string, KeyedRecord>();
  readonly #at = new Map<number, KeyedRecord>();
  /** Ascending offsets by key. */
  readonly #offsets = new Map<string, number[]>();
  readonly #unplaced = new Map<string, Unplaced>();

  constructor(view: KeyedBatches) {
    this.#dropsTombstones = view.compaction?.dropsTombstones === true;
    for (const batch of view.batches) {
      const { keys = [], tombstones = [] } = batch.attempts[0]!.call;
      const baseOffset = view.offsetOf(batch);
      for (const [at, value] of batch.values.entries()) {
        const key = keys[at] ?? `none: ${value}`;
        const record = { key, isTombstone: tombstones.includes(value) };
        this.#records.set(value, record);
        if (baseOffset !== undefined) this.#put(baseOffset + at, record);
        else if (!batch.isRefused) this.#mayHave(record);
      }
    }
    for (const offsets of this.#offsets.values()) offsets.sort((a, b) => a - b);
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
    const next = firstAfter(this.#offsets.get(key)!, offset);
    const isSuperseded = next !== undefined && next < (end ?? Number.POSITIVE_INFINITY);
    if (isSuperseded || (isTombstone && this.#dropsTombstones)) return true;
    const unplaced = this.#unplaced.get(key);
    // At the end all remaining records were read, so an unread record can only be the last one of its key if it is a
    // tombstone.
    return unplaced !== undefined && (end !== undefined || (unplaced.hasTombstone && this.#dropsTombstones));
  }

  /** The last record of a key, if it is after `offset` and a tombstone. */
  deletionAfter(key: string, offset: number): number | undefined {
    const last = this.#offsets.get(key)?.at(-1);
    if (last === undefined || last <= offset) return undefined;
    return this.#at.get(last)?.isTombstone === true ? last : undefined;
  }

  /** Offsets of tombstones that are the last record of their key. */
  *lastDeletions(): Generator<number> {
    for (const key of this.#offsets.keys()) {
      const deletion = this.deletionAfter(key, -1);
      if (deletion !== undefined) yield deletion;
    }
  }

  #put(offset: number, record: KeyedRecord): void {
    this.#at.set(offset, record);
    const offsets = this.#offsets.get(record.key) ?? [];
    this.#offsets.set(record.key, offsets);
    offsets.push(offset);
  }

  #mayHave({ key, isTombstone }: KeyedRecord): void {
    const unplaced = this.#unplaced.get(key) ?? { hasTombstone: false };
    this.#unplaced.set(key, unplaced);
    unplaced.hasTombstone ||= isTombstone;
  }
}

/** @param offsets In ascending order. */
function firstAfter(offsets: readonly number[], offset: number): number | undefined {
  return offsets[firstWhere(0, offsets.length, (at) => offsets[at]! > offset)];
}
