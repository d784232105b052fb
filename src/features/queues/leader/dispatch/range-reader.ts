/** Reads the records at given offset ranges from a partition's log, as record batches. */

import type { TopicLog } from '../../../../node/index.ts';
import { crc32c, IndexedBatch } from '../../../../partition/index.ts';
import { READ_BYTES_MAX, readBatchHeader } from '../../../../protocol/index.ts';
import type { OffsetRange } from '../../machine/index.ts';

export interface RangeRead {
  readonly batches: readonly Uint8Array[];
  /** The offsets in `batches`: as many of the requested ones as fit. */
  readonly ranges: readonly OffsetRange[];
  /** Whether records were left out because they did not fit. */
  readonly isFull: boolean;
  /** Offsets whose records are gone, and have no copy. */
  readonly erased: readonly OffsetRange[];
  /** Offsets whose records are gone, and whose copies cannot be read now. */
  readonly unavailable: readonly number[];
  /** The complete offset gaps that the read has encountered. In a mirror, one gap may span billions of offsets. */
  readonly gaps: readonly OffsetRange[];
}

/** The jobs of a batch are dispatched one after the other, so recent batches are cached. */
const BATCHES_CACHED = 8;
/** Each copy that is not local takes a round trip, and the response must reach the worker well within its lease. */
const COPIES_MAX = 20;
/** The size of a read after a jump. Reminders and retries are scattered over the log, and need one batch each. */
const READ_BYTES_MIN = 4_096;

/** The fallback for records that are trimmed or erased. */
export interface Copies {
  /** Whether the record was dispatched and is unsettled. Only such a record can have a copy. */
  isOpen(offset: number): boolean;
  /** Whether the copy is in this partition, where many are read at once. */
  isLocal?(offset: number): boolean;
  /** Reads the copy as a batch. Undefined if there is none. */
  read(offset: number): Promise<Uint8Array | 'unavailable' | undefined>;
}

export class RangeReader {
  readonly #reads: TopicLog['reads'];
  readonly #copies: Copies;
  /** The cached batches, newest last. */
  #recent: IndexedBatch[] = [];
  /** The remaining batches of the last read, in order. With single-record batches there are thousands. */
  #next: readonly Uint8Array[] = [];
  #nextAt = 0;
  /** The log's count of rewrites when the cached batches were read. */
  #rewrites = 0;
  /** The offsets that the last read covered, and its size limit. */
  #lastRead = { from: 0, end: 0, bytes: READ_BYTES_MIN };

  constructor(reads: TopicLog['reads'], copies: Copies) {
    this.#reads = reads;
    this.#copies = copies;
  }

  /**
   * @param ranges Sorted by offset.
   * @param bytesMax The limit for all batches together. The first batch is returned even if it is larger.
   */
  async read(ranges: readonly OffsetRange[], bytesMax: number): Promise<RangeRead> {
    const batches: Uint8Array[] = [];
    const found: OffsetRange[] = [];
    const erased: OffsetRange[] = [];
    const unavailable: number[] = [];
    const gaps: OffsetRange[] = [];
    let bytes = 0;
    let copies = 0;
    let isFull = false;
    let left = ranges;
    const exceedsLimit = (next: Uint8Array): boolean => batches.length > 0 && bytes + next.length > bytesMax;
    while (left.length > 0 && bytes < bytesMax) {
      const { first: head, last: headLast } = left[0]!;
      const { earliest } = this.#reads;
      // A number is the end of a stretch without records.
      const batch = head < earliest ? earliest : (this.#cached(head) ?? (await this.#readLog(head, bytesMax - bytes)));
      // The log was trimmed, closed or damaged. The missing jobs are dispatched again, or reported as trimmed.
      if (batch === undefined) break;
      const missing = this.#firstOpenMissingIn(batch, left);
      if (missing === head) {
        const isLocal = this.#copies.isLocal?.(head) === true;
        if (!isLocal && copies === COPIES_MAX) break;
        const copy = await this.#copies.read(head);
        if (!isLocal && copy !== 'unavailable') copies += 1;
        if (copy === undefined) erased.push({ first: head, last: head });
        else if (copy === 'unavailable') unavailable.push(head);
        else {
          isFull = exceedsLimit(copy);
          if (isFull) break;
          batches.push(copy);
          bytes += copy.length;
          found.push({ first: head, last: head });
        }
        left = head === headLast ? left.slice(1) : [{ first: head + 1, last: headLast }, ...left.slice(1)];
        continue;
      }
      if (head < earliest) break;
      if (typeof batch === 'number') {
        gaps.push({ first: head, last: batch - 1 });
        addRangesUpTo(left, (missing ?? batch) - 1, erased);
        break;
      }
      const end = missing === undefined ? batch.last : missing - 1;
      if (batch.first > head) gaps.push({ first: head, last: batch.first - 1 });
      const inside = rangesIn(batch, left, end, erased);
      if (inside.length > 0) {
        const part = batch.records(inside, crc32c);
        isFull = exceedsLimit(part);
        if (isFull) break;
        batches.push(part);
        bytes += part.length;
        found.push(...inside);
      }
      left = rangesAfter(left, end);
    }
    isFull ||= left.length > 0 && bytes >= bytesMax;
    return { batches, ranges: found, isFull, erased, unavailable, gaps };
  }

  /** The first open job up to the end of a batch or gap whose record is gone. */
  #firstOpenMissingIn(batch: IndexedBatch | number, ranges: readonly OffsetRange[]): number | undefined {
    const isGap = typeof batch === 'number';
    if (!isGap && batch.isWhole && batch.first <= ranges[0]!.first) return undefined;
    for (const { first, last } of ranges) {
      for (let offset = first; offset <= last; offset += 1) {
        if (isGap ? offset >= batch : offset > batch.last) return undefined;
        if ((isGap || offset < batch.first || !batch.has(offset)) && this.#copies.isOpen(offset)) return offset;
      }
    }
    return undefined;
  }

  #cached(offset: number): IndexedBatch | undefined {
    const { rewrites } = this.#reads;
    if (rewrites !== this.#rewrites) {
      this.#recent = [];
      this.#next = [];
    }
    this.#rewrites = rewrites;
    const at = this.#recent.findLastIndex(({ first, last }) => first <= offset && offset <= last);
    return this.#recent[at] ?? this.#fromLastRead(offset);
  }

  #fromLastRead(offset: number): IndexedBatch | undefined {
    for (; this.#nextAt < this.#next.length; this.#nextAt += 1) {
      const batch = this.#next[this.#nextAt]!;
      const { baseOffset, lastOffsetDelta } = readBatchHeader(batch);
      if (offset < baseOffset) return undefined;
      if (offset <= baseOffset + lastOffsetDelta) return this.#cache(batch);
    }
    return undefined;
  }

  /** @returns the first batch that ends at or after the offset, or the tail if the log ends in a gap. */
  async #readLog(offset: number, bytesMax: number): Promise<IndexedBatch | number | undefined> {
    const { from, end, bytes: lastBytes } = this.#lastRead;
    // The size doubles while reads move forward. They may skip some records, which other keys or workers have had.
    const isSequential = offset >= end && offset - end <= (end - from) / 2;
    const bytes = isSequential ? Math.min(2 * lastBytes, READ_BYTES_MAX) : READ_BYTES_MIN;
    const outcome = await this.#reads.read(offset, Math.min(bytes, bytesMax));
    if (outcome.kind !== 'batches') return undefined;
    this.#lastRead = { from: offset, end: outcome.nextOffset, bytes };
    if (outcome.batches.length === 0) return outcome.nextOffset;
    this.#next = outcome.batches;
    this.#nextAt = 1;
    return this.#cache(outcome.batches[0]!);
  }

  #cache(batch: Uint8Array): IndexedBatch {
    const indexed = new IndexedBatch(batch);
    this.#recent = [...this.#recent, indexed].slice(-BATCHES_CACHED);
    return indexed;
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

/** Returns the offsets up to `end` that have a record in the batch, and adds the others to `erased`. */
function rangesIn(
  batch: IndexedBatch,
  ranges: readonly OffsetRange[],
  end: number,
  erased: OffsetRange[],
): OffsetRange[] {
  const begin = batch.first;
  const inside: OffsetRange[] = [];
  for (const { first, last } of ranges) {
    if (first > end) break;
    const range = { first, last: Math.min(last, end) };
    // A read at an erased batch returns the next batch.
    if (batch.isWhole && first >= begin) inside.push(range);
    else split(range, (offset) => offset >= begin && batch.has(offset), inside, erased);
    if (last > end) break;
  }
  return inside;
}

function addRangesUpTo(ranges: readonly OffsetRange[], end: number, target: OffsetRange[]): void {
  for (const { first, last } of ranges) if (first <= end) target.push({ first, last: Math.min(last, end) });
}

/** Returns the offsets above `end`. */
function rangesAfter(ranges: readonly OffsetRange[], end: number): readonly OffsetRange[] {
  let at = 0;
  while (at < ranges.length && ranges[at]!.last <= end) at += 1;
  const rest = ranges[at];
  if (rest === undefined || rest.first > end) return ranges.slice(at);
  return [{ first: end + 1, last: rest.last }, ...ranges.slice(at + 1)];
}
