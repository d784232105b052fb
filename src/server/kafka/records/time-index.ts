/**
 * The largest record timestamp for consecutive ranges of one log, in memory. No record of a range has a timestamp above
 * the range's bound. Retention, compaction and erasing only remove records, so they keep that true.
 */
import { assert } from '../../../protocol/index.ts';

/** A range grows until it has this size, which is what a search reads to find its record. */
const RANGE_BYTES_MIN = 1024 * 1024;
/** With more ranges, their size doubles. This limits an index to about 400 KB, for a log of 4 GiB or more. */
const RANGES_MAX = 4_096;

export interface TimeRange {
  readonly start: number;
  /** The first offset after the range. */
  readonly end: number;
  readonly bytes: number;
  /** An upper bound of the timestamps. A search that has read the whole range may lower it. */
  boundMs: number;
}

export class TimeIndex {
  /** Ranges are replaced when they grow, so a search lowers a bound only for the offsets that it has read. */
  #ranges: TimeRange[] = [];
  #rangeBytes = RANGE_BYTES_MIN;
  #end = 0;

  /** The first offset that is not indexed. */
  get end(): number {
    return this.#end;
  }

  /** An upper bound of all indexed timestamps, and at least 0. */
  get boundMs(): number {
    return this.#ranges.reduce((largest, { boundMs }) => Math.max(largest, boundMs), 0);
  }

  /** The first range that may have a record with this timestamp or a later one. */
  firstReaching(timeMs: number): TimeRange | undefined {
    return this.#ranges.find(({ boundMs }) => boundMs >= timeMs);
  }

  /** Indexes the offsets of `range` that a concurrent search has not indexed meanwhile. */
  extend(range: TimeRange): void {
    assert(range.start <= this.#end, 'the ranges of a time index leave no offset out');
    if (range.end <= this.#end) return;
    this.#push({ ...range, start: this.#end });
    this.#end = range.end;
    while (this.#ranges.length > RANGES_MAX) {
      this.#rangeBytes *= 2;
      for (const each of this.#ranges.splice(0)) this.#push(each);
    }
  }

  /** Forgets the ranges below the log start. */
  trim(earliest: number): void {
    this.#ranges = this.#ranges.filter(({ end }) => end > earliest);
    this.#end = Math.max(this.#end, earliest);
  }

  #push(range: TimeRange): void {
    const last = this.#ranges.at(-1);
    if (last === undefined || last.bytes >= this.#rangeBytes) this.#ranges.push(range);
    else this.#ranges[this.#ranges.length - 1] = merged(last, range);
  }
}

function merged(first: TimeRange, second: TimeRange): TimeRange {
  const boundMs = Math.max(first.boundMs, second.boundMs);
  return { start: first.start, end: second.end, bytes: first.bytes + second.bytes, boundMs };
}
