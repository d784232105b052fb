/** Copies the records of some offsets out of a partition's log, as batches. */

import type { TopicLog } from '../../node/index.ts';
import { crc32c } from '../../partition/index.ts';
import { IndexedBatch, readBatchHeader } from '../../protocol/index.ts';
import type { OffsetRange } from './machine/index.ts';

export interface Cut {
  readonly batches: readonly Uint8Array[];
  /** The offsets that are in them: those that fit. */
  readonly ranges: readonly OffsetRange[];
  /** Offsets whose records were erased. */
  readonly erased: readonly OffsetRange[];
}

/** Jobs of a batch are given out one after the other, so it is needed again soon. */
const BATCHES_KEPT = 8;

/**
 * Of a record that the log has lost: its dead letter, as a batch, or undefined if that is gone too. Undefined at once:
 * it was never a dead letter.
 */
export type ReadCopy = (offset: number) => Promise<Uint8Array | undefined> | undefined;

export class Cutter {
  readonly #reads: TopicLog['reads'];
  readonly #readCopy: ReadCopy;
  /** The last used one comes last. */
  #recent: IndexedBatch[] = [];
  /** The other batches of the last read, in order: a batch can be a single record, and a read has thousands of them. */
  #next: readonly Uint8Array[] = [];
  #nextAt = 0;
  /** Of the log, when those were read. */
  #rewrites = 0;

  constructor(reads: TopicLog['reads'], readCopy: ReadCopy) {
    this.#reads = reads;
    this.#readCopy = readCopy;
  }

  /**
   * @param ranges In order.
   * @param bytesMax Of all batches together, unless the first one is larger.
   */
  async cut(ranges: readonly OffsetRange[], bytesMax: number): Promise<Cut> {
    const batches: Uint8Array[] = [];
    const found: OffsetRange[] = [];
    const erased: OffsetRange[] = [];
    let bytes = 0;
    let left = ranges;
    while (left.length > 0 && bytes < bytesMax) {
      const { first: lost, last: lostLast } = left[0]!;
      if (lost < this.#reads.earliest) {
        const reading = this.#readCopy(lost);
        if (reading === undefined) break;
        const copy = await reading;
        if (copy !== undefined) batches.push(copy);
        bytes += copy?.length ?? 0;
        (copy === undefined ? erased : found).push({ first: lost, last: lost });
        left = lost === lostLast ? left.slice(1) : [{ first: lost + 1, last: lostLast }, ...left.slice(1)];
        continue;
      }
      const batch = this.#known(left[0]!.first) ?? (await this.#read(left[0]!.first, bytesMax - bytes));
      // Trimmed meanwhile, closed, or damaged: what is missing is given out again, or was lost and is reported there.
      if (batch === undefined) break;
      const { first: begin, last: end } = batch;
      const inside: OffsetRange[] = [];
      let at = 0;
      for (; at < left.length && left[at]!.first <= end; at += 1) {
        const { first, last } = left[at]!;
        const range = { first, last: Math.min(last, end) };
        // In place of a batch that was erased, a read returns the next one.
        if (batch.isWhole && first >= begin) inside.push(range);
        else split(range, (offset) => offset >= begin && batch.has(offset), inside, erased);
        if (last > end) break;
      }
      if (inside.length > 0) {
        const piece = batch.records(inside, crc32c);
        if (batches.length > 0 && bytes + piece.length > bytesMax) break;
        batches.push(piece);
        bytes += piece.length;
        found.push(...inside);
      }
      const rest = left[at];
      left =
        rest !== undefined && rest.first <= end
          ? [{ first: end + 1, last: rest.last }, ...left.slice(at + 1)]
          : left.slice(at);
    }
    return { batches, ranges: found, erased };
  }

  #known(offset: number): IndexedBatch | undefined {
    const { rewrites } = this.#reads;
    if (rewrites !== this.#rewrites) {
      this.#recent = [];
      this.#next = [];
    }
    this.#rewrites = rewrites;
    const at = this.#recent.findLastIndex(({ first, last }) => first <= offset && offset <= last);
    return this.#recent[at] ?? this.#ofLastRead(offset);
  }

  #ofLastRead(offset: number): IndexedBatch | undefined {
    for (; this.#nextAt < this.#next.length; this.#nextAt += 1) {
      const batch = this.#next[this.#nextAt]!;
      const { baseOffset, lastOffsetDelta } = readBatchHeader(batch);
      if (offset < baseOffset) return undefined;
      if (offset <= baseOffset + lastOffsetDelta) return this.#keep(batch);
    }
    return undefined;
  }

  async #read(offset: number, bytesMax: number): Promise<IndexedBatch | undefined> {
    const outcome = await this.#reads.read(offset, bytesMax);
    if (outcome.kind !== 'batches' || outcome.batches.length === 0) return undefined;
    this.#next = outcome.batches;
    this.#nextAt = 1;
    return this.#keep(outcome.batches[0]!);
  }

  #keep(batch: Uint8Array): IndexedBatch {
    const kept = new IndexedBatch(batch);
    this.#recent = [...this.#recent, kept].slice(-BATCHES_KEPT);
    return kept;
  }
}

function split(
  { first, last }: OffsetRange,
  isStored: (offset: number) => boolean,
  stored: OffsetRange[],
  erased: OffsetRange[],
): void {
  for (let offset = first; offset <= last; offset += 1) {
    const runs = isStored(offset) ? stored : erased;
    const run = runs.at(-1);
    if (run?.last === offset - 1 && run.first >= first) runs[runs.length - 1] = { first: run.first, last: offset };
    else runs.push({ first: offset, last: offset });
  }
}
