/**
 * The index entries of one range of offsets, in memory. Each offset has a slot of 12 bytes, with the hash of the
 * record's stream and the distance to the stream's previous record.
 *
 * Ranges are aligned: one begins at each multiple of their span.
 */
import type { Offset } from '../../../storage/index.ts';
import type { KeyHash } from './key-hash.ts';
import type { Trim } from './trims.ts';

/** The number of offsets in a range. Tests use shorter ranges. */
export const SPAN: number = 2 ** 18;

/**
 * What a record does to its stream, besides belonging to it. A trim has no index entry, and is kept separately
 * (trims.ts). A trim that clears the stream has an entry too. Files have two bits for the mark, so an entry
 * reports marks above `other` as `other`.
 */
export const MARKS = { none: 0, close: 1, delete: 2, other: 3, create: 4, trim: 5, clear: 6 } as const;
export type Mark = (typeof MARKS)[keyof typeof MARKS];

export function entryMarkOf(mark: Mark): Mark {
  return Math.min(mark, MARKS.other) as Mark;
}

export interface IndexEntry {
  readonly offset: Offset;
  readonly mark: Mark;
}

/** Selects the last markers of a stream between two offsets, both excluded: at most `max`. */
export interface WantedMarkers {
  readonly after: Offset;
  readonly before: Offset;
  readonly max: number;
}

/** The number of words per slot. A hash of two zeros marks a free slot. */
const WORDS = 3;
const SLOTS_MIN = 1_024;
/**
 * The third word holds the distance above the bits of the mark. A distance of 0 means that there is no previous record.
 */
const MARK_BITS = 3;
const DISTANCE_MAX = 2 ** (32 - MARK_BITS) - 1;

export class IndexRange {
  readonly from: Offset;
  /** The offset after the last one of the range. */
  readonly to: Offset;
  #slots = new Int32Array(SLOTS_MIN * WORDS);
  /** The slot after the last one in use. */
  #end = 0;
  /** Maps a record's offset to that of its stream's previous record, if the distance does not fit into a slot. */
  readonly #far = new Map<Offset, Offset>();
  readonly #trims: Trim[] = [];

  constructor(from: Offset, span: number) {
    this.from = from;
    this.to = from + span;
  }

  get bytes(): number {
    return this.#slots.byteLength;
  }

  /** Adds a record. @param before The previous record of its stream, if there is one. */
  add(offset: Offset, { a, b }: KeyHash, before: Offset | undefined, mark: Mark): void {
    const slot = offset - this.from;
    if (slot * WORDS >= this.#slots.length) this.#grow(slot);
    const isFar = before !== undefined && offset - before > DISTANCE_MAX;
    if (isFar) this.#far.set(offset, before);
    const distance = before === undefined || isFar ? 0 : offset - before;
    const at = slot * WORDS;
    this.#slots[at] = a;
    this.#slots[at + 1] = b;
    this.#slots[at + 2] = (distance << MARK_BITS) | mark;
    this.#end = slot + 1;
  }

  get trims(): readonly Trim[] {
    return this.#trims;
  }

  addTrim(trim: Trim): void {
    this.#trims.push(trim);
  }

  /** Returns the words of the hash at an offset, or zeros if no stream has a record there. */
  hashAt(offset: Offset): readonly [number, number] {
    const at = (offset - this.from) * WORDS;
    return [this.#slots[at] ?? 0, this.#slots[at + 1] ?? 0];
  }

  /** The offset after the last record. */
  get end(): Offset {
    return this.from + this.#end;
  }

  /** Forgets the offsets from `end` on. */
  cut(end: Offset): void {
    while (this.#trims.length > 0 && this.#trims.at(-1)!.offset >= end) this.#trims.pop();
    for (const offset of this.#far.keys()) if (offset >= end) this.#far.delete(offset);
    const slots = Math.max(0, end - this.from);
    if (slots >= this.#end) return;
    this.#slots.fill(0, slots * WORDS, this.#end * WORDS);
    this.#end = slots;
  }

  markAt(offset: Offset): Mark {
    return entryMarkOf(markIn(this.#slots[(offset - this.from) * WORDS + 2]!));
  }

  /** The record before this one in its stream. Undefined: it is the first one. */
  before(offset: Offset): Offset | undefined {
    const distance = this.#slots[(offset - this.from) * WORDS + 2]! >>> MARK_BITS;
    return distance === 0 ? this.#far.get(offset) : offset - distance;
  }

  /** Calls `visit` for each record from `first` on and below `end`, in order, with its exact mark. */
  visit(first: Offset, end: Offset, visit: (offset: Offset, a: number, b: number, mark: Mark) => void): void {
    const slots = this.#slots;
    const slotsEnd = Math.min(this.#end, end - this.from);
    for (let slot = Math.max(0, first - this.from); slot < slotsEnd; slot += 1) {
      const at = slot * WORDS;
      const [a, b] = [slots[at]!, slots[at + 1]!];
      if (a !== 0 || b !== 0) visit(this.from + slot, a, b, markIn(slots[at + 2]!));
    }
  }

  /** Calls `visit` for the entries of one stream from `first` on and below `end`. @returns false once `visit` does. */
  visitStream({ a, b }: KeyHash, first: Offset, end: Offset, visit: (offset: Offset, mark: Mark) => boolean): boolean {
    const slots = this.#slots;
    const slotsEnd = Math.min(this.#end, end - this.from);
    for (let slot = Math.max(0, first - this.from); slot < slotsEnd; slot += 1) {
      const at = slot * WORDS;
      if (slots[at] !== a || slots[at + 1] !== b) continue;
      if (!visit(this.from + slot, entryMarkOf(markIn(slots[at + 2]!)))) return false;
    }
    return true;
  }

  #grow(slot: number): void {
    let slots = this.#slots.length / WORDS;
    while (slots <= slot) slots *= 2;
    const grown = new Int32Array(slots * WORDS);
    grown.set(this.#slots);
    this.#slots = grown;
  }
}

function markIn(word: number): Mark {
  return (word & ((1 << MARK_BITS) - 1)) as Mark;
}
