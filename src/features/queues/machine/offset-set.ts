/**
 * A set of offsets, stored as sorted runs. In a snapshot, each chunk of 65,536 offsets is written as runs or as a
 * bitmap, whichever is shorter.
 */
import { type ByteReader, ByteWriter, MalformedBytes } from '../../../base/byte-fields.ts';
import type { Chunked } from '../../../base/chunks.ts';
import { INSERTED_RUNS_MAX, type OffsetRange, RunList } from './run-list.ts';

export type { OffsetRange };

export function offsetsOf(ranges: readonly OffsetRange[]): number[] {
  const offsets: number[] = [];
  for (const { first, last } of ranges) for (let offset = first; offset <= last; offset += 1) offsets.push(offset);
  return offsets;
}

export function countOf(ranges: readonly OffsetRange[]): number {
  return ranges.reduce((sum, range) => sum + lengthOf(range), 0);
}

/** @param offsets Sorted in ascending order. */
export function rangesOf(offsets: readonly number[]): readonly OffsetRange[] {
  const ranges: { first: number; last: number }[] = [];
  for (const offset of offsets) {
    const range = ranges.at(-1);
    if (range?.last === offset - 1) range.last = offset;
    else ranges.push({ first: offset, last: offset });
  }
  return ranges;
}

const CHUNK_OFFSETS = 65_536;
const AS_RUNS = 0;
const AS_BITS = 1;
/** Approximate size of a run in a snapshot. */
const RUN_BYTES = 3;
const RUNS_PER_YIELD = 2_000;

export class OffsetSet {
  /** The runs are never adjacent. */
  #runs = new RunList();

  /** The number of offsets in the set. */
  get size(): number {
    return this.#runs.size;
  }

  get isEmpty(): boolean {
    return this.#runs.count === 0;
  }

  /** The number of runs, which determines the memory use. */
  get runCount(): number {
    return this.#runs.count;
  }

  get lastOffset(): number | undefined {
    return this.#runs.lastOffset;
  }

  /** The first `max` runs that end at or after `offset`. */
  runs(offset = 0, max: number = Number.POSITIVE_INFINITY): readonly OffsetRange[] {
    const runs: OffsetRange[] = [];
    for (const run of this.#runs.from(offset)) if (runs.push(run) >= max) break;
    return runs;
  }

  /** The run with this many runs before it. */
  runAt(index: number): OffsetRange | undefined {
    return this.#runs.at(index);
  }

  sizeBelow(offset: number): number {
    return this.#runs.sizeBelow(offset);
  }

  has(offset: number): boolean {
    return this.nextOutside(offset) > offset;
  }

  /** The first offset at or after `offset` that is not in the set. */
  nextOutside(offset: number): number {
    const run = this.#runs.find(offset);
    return run !== undefined && run.first <= offset ? run.last + 1 : offset;
  }

  add({ first, last }: OffsetRange): void {
    // Adjacent and overlapping runs are merged with the new one.
    const joined = {
      first: Math.min(first, this.#runs.find(first - 1)?.first ?? first),
      last: this.nextOutside(last + 1) - 1,
    };
    this.#runs.replace(joined, [joined]);
  }

  /** Like add() for each range, but much faster if many of them ascend between two runs of the set. */
  addAll(ranges: readonly OffsetRange[]): void {
    for (let at = 0; at < ranges.length;) {
      const range = ranges[at]!;
      this.add(range);
      at += 1;
      let end = this.nextOutside(range.last);
      const nextRun = this.#runs.find(end)?.first ?? Number.POSITIVE_INFINITY;
      const apart: OffsetRange[] = [];
      for (; at < ranges.length && apart.length < INSERTED_RUNS_MAX; at += 1) {
        const other = ranges[at]!;
        if (other.first <= end || other.last + 1 >= nextRun) break;
        apart.push(other);
        end = other.last + 1;
      }
      if (apart.length > 0) this.#runs.replace({ first: apart[0]!.first, last: end - 1 }, apart);
    }
  }

  delete(offset: number): void {
    const run = this.#runs.find(offset);
    if (run === undefined || run.first > offset) return;
    const parts = [
      { first: run.first, last: offset - 1 },
      { first: offset + 1, last: run.last },
    ].filter(({ first, last }) => first <= last);
    this.#runs.replace(run, parts);
  }

  /** The parts of a range that are not in the set. */
  gapsIn(range: OffsetRange): readonly OffsetRange[] {
    const gaps: OffsetRange[] = [];
    let { first } = range;
    for (const run of this.#runs.from(first)) {
      if (run.first > range.last) break;
      if (first < run.first) gaps.push({ first, last: run.first - 1 });
      first = run.last + 1;
    }
    if (first <= range.last) gaps.push({ first, last: range.last });
    return gaps;
  }

  /**
   * Removes everything below `offset`, and the run that contains it. @returns nextOutside(offset) before the removal.
   */
  passFrom(offset: number): number {
    const next = this.nextOutside(offset);
    this.#runs.replace({ first: 0, last: offset }, []);
    return next;
  }

  copy(): OffsetSet {
    const copy = new OffsetSet();
    copy.#runs = this.#runs.copy();
    return copy;
  }

  /** @param base A lower bound for the offsets in the set. */
  *encode(writer: ByteWriter, base: number): Chunked<void> {
    const body = new ByteWriter();
    let [count, runsSinceYield] = [0, 0];
    for (const [chunk, runs] of this.#chunks(base)) {
      body.varint(chunk);
      const bitBytes = Math.floor(runs.at(-1)!.last / 8) + 1;
      if (runs.length * RUN_BYTES <= bitBytes) writeRuns(body, runs);
      else writeBits(body, runs, bitBytes);
      count += 1;
      runsSinceYield += runs.length;
      if (runsSinceYield < RUNS_PER_YIELD) continue;
      runsSinceYield = 0;
      yield;
    }
    writer.varint(count);
    writer.raw(body.finish());
  }

  /** Yields the number of each chunk that has offsets, with its runs relative to its start. */
  *#chunks(base: number): Generator<readonly [chunk: number, runs: readonly OffsetRange[]]> {
    let current: [number, OffsetRange[]] | undefined;
    for (const { first, last } of this.#runs.from(0)) {
      for (let from = first; from <= last;) {
        const chunk = Math.floor((from - base) / CHUNK_OFFSETS);
        if (current !== undefined && current[0] !== chunk) yield current;
        if (current?.[0] !== chunk) current = [chunk, []];
        const start = base + chunk * CHUNK_OFFSETS;
        const to = Math.min(last, start + CHUNK_OFFSETS - 1);
        current[1].push({ first: from - start, last: to - start });
        from = to + 1;
      }
    }
    if (current !== undefined) yield current;
  }

  static *decode(reader: ByteReader, base: number): Chunked<OffsetSet> {
    const set = new OffsetSet();
    for (let left = reader.varint(); left > 0; left -= 1) {
      const start = base + reader.varint() * CHUNK_OFFSETS;
      const runs = reader.u8() === AS_RUNS ? readRuns(reader) : readBits(reader);
      const before = set.runCount;
      set.addAll(runs.map(({ first, last }) => ({ first: start + first, last: start + last })));
      if (Math.floor(set.runCount / RUNS_PER_YIELD) > Math.floor(before / RUNS_PER_YIELD)) yield;
    }
    return set;
  }
}

function lengthOf({ first, last }: OffsetRange): number {
  return last - first + 1;
}

function writeRuns(writer: ByteWriter, runs: readonly OffsetRange[]): void {
  writer.u8(AS_RUNS);
  writer.varint(runs.length);
  let at = 0;
  for (const { first, last } of runs) {
    writer.varint(first - at);
    writer.varint(last - first);
    at = last;
  }
}

function readRuns(reader: ByteReader): OffsetRange[] {
  const runs: OffsetRange[] = [];
  let at = 0;
  for (let left = reader.varint(); left > 0; left -= 1) {
    const first = at + reader.varint();
    const last = first + reader.varint();
    if (last >= CHUNK_OFFSETS) throw new MalformedBytes('a run of offsets leaves its chunk');
    runs.push({ first, last });
    at = last;
  }
  return runs;
}

function writeBits(writer: ByteWriter, runs: readonly OffsetRange[], bytes: number): void {
  const bits = new Uint8Array(bytes);
  for (const { first, last } of runs) for (let at = first; at <= last; at += 1) bits[at >>> 3]! |= 1 << (at & 7);
  writer.u8(AS_BITS);
  writer.blob(bits);
}

function readBits(reader: ByteReader): OffsetRange[] {
  const bits = reader.blob();
  if (bits.length > CHUNK_OFFSETS / 8) throw new MalformedBytes('too many bits of offsets');
  const runs: OffsetRange[] = [];
  let first: number | undefined;
  for (let at = 0; at <= bits.length * 8; at += 1) {
    const isSet = ((bits[at >>> 3] ?? 0) & (1 << (at & 7))) !== 0;
    if (isSet) first ??= at;
    else if (first !== undefined) {
      runs.push({ first, last: at - 1 });
      first = undefined;
    }
  }
  return runs;
}
