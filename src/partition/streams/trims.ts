/**
 * Where the trimmed streams of a partition begin. A trim is a marker in the log. It hides records once it is committed:
 * until then it may vanish. Trims have no index entries, so they do not change a stream's version. Only a trim that
 * leaves nothing has one (protocol/streams.ts).
 */
import type { Offset } from '../../../storage/index.ts';
import type { Chunked } from '../../base/chunks.ts';
import type { KeyHash } from './key-hash.ts';
import { newRow, StreamTable } from './stream-table.ts';

export interface Trim extends KeyHash {
  /** The offset of the marker. */
  readonly offset: Offset;
  /** The first offset that the trim keeps. */
  readonly first: Offset;
}

/** Words per trim in a file: two for the hash, and two for each offset. */
export const TRIM_WORDS = 6;
const TWO_32 = 2 ** 32;

export function wordsOfTrims(trims: readonly Trim[]): Uint32Array {
  const words = new Uint32Array(trims.length * TRIM_WORDS);
  for (const [at, { a, b, offset, first }] of trims.entries()) {
    words.set([a, b, offset, offset / TWO_32, first, first / TWO_32], at * TRIM_WORDS);
  }
  return words;
}

export function* trimsIn(words: Uint32Array): Generator<Trim> {
  for (let at = 0; at < words.length; at += TRIM_WORDS) {
    const offsetAt = (low: number): Offset => words[at + low + 1]! * TWO_32 + words[at + low]!;
    yield { a: words[at]! | 0, b: words[at + 1]! | 0, offset: offsetAt(2), first: offsetAt(4) };
  }
}

export class Trims {
  /**
   * The committed trims. In a row, `last` is the offset of the marker, and `first` is the first offset that it keeps.
   */
  readonly #table = new StreamTable();
  /** The uncommitted trims, in order. */
  #pending: Trim[] = [];

  get bytes(): number {
    return this.#table.bytes;
  }

  add(trim: Trim): void {
    this.#pending.push(trim);
  }

  /** See StreamIndex. */
  cut(end: Offset): void {
    while (this.#pending.length > 0 && this.#pending.at(-1)!.offset >= end) this.#pending.pop();
  }

  /** See StreamIndex. */
  committed(end: Offset): void {
    if (this.#pending.length === 0 || this.#pending[0]!.offset >= end) return;
    for (const trim of this.#pending) if (trim.offset < end) this.settle(trim);
    this.#pending = this.#pending.filter(({ offset }) => offset >= end);
  }

  /** Records a committed trim. Trims must be passed in order. */
  settle(trim: Trim): void {
    const { offset: last, first } = trim;
    if (first < this.firstOf(trim)) return;
    this.#table.set(trim, { last, first, isClosed: false, isDeleted: false });
  }

  /** Returns the offset below which the records of a stream are hidden. */
  firstOf(hash: KeyHash): Offset {
    return this.#row(hash)?.first ?? 0;
  }

  /** Returns the offset of a stream's last committed trim, if there is one. */
  lastOf(hash: KeyHash): Offset | undefined {
    return this.#row(hash)?.last;
  }

  /** The lowest offset, from `from` on, at which a committed trim lets a stream begin. Infinity if there is none. */
  *lowestFirst(from: Offset, counts: (hash: KeyHash, marker: Offset) => boolean): Chunked<Offset> {
    let lowest = Number.POSITIVE_INFINITY;
    yield* this.#table.forEach(({ first, last }, hash) => {
      if (from <= first && first < lowest && counts(hash, last)) lowest = first;
    });
    return lowest;
  }

  /** The trim whose marker is at this offset, committed or not. */
  at(offset: Offset, hash: KeyHash): Trim | undefined {
    if (this.#pending.length === 0 && this.#table.size === 0) return undefined;
    const pending = this.#pending.find((trim) => trim.offset === offset);
    if (pending !== undefined || this.lastOf(hash) !== offset) return pending;
    return { ...hash, offset, first: this.firstOf(hash) };
  }

  /**
   * Forgets the trims whose marker is below an offset, since they hide nothing that is still stored.
   * @param isKept Whether a stream's trim is still needed. By default none is.
   */
  *deleteBelow(offset: Offset, isKept: (hash: KeyHash) => boolean = () => false): Chunked<void> {
    yield* this.#table.deleteBelow(offset, (_, hash) => isKept(hash));
  }

  #row(hash: KeyHash): { readonly last: Offset; readonly first: Offset } | undefined {
    const row = newRow();
    return this.#table.get(hash, row) ? row : undefined;
  }
}
