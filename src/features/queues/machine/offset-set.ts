/**
 * A set of offsets, stored as sorted runs. In a snapshot, each chunk of 65,536 offsets is written as runs or as a
 * bitmap, whichever is shorter.
 */
import { type ByteReader, type ByteWriter, MalformedBytes } from '../../../base/byte-fields.ts';

/** An inclusive range. */
export interface OffsetRange {
  readonly first: number;
  readonly last: number;
}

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

export class OffsetSet {
  /** The runs are sorted and never adjacent. */
  #runs: OffsetRange[] = [];
  #size = 0;

  /** The number of offsets in the set. */
  get size(): number {
    return this.#size;
  }

  get isEmpty(): boolean {
    return this.#runs.length === 0;
  }

  /** The number of runs, which determines the memory use. */
  get runCount(): number {
    return this.#runs.length;
  }

  get runs(): readonly OffsetRange[] {
    return this.#runs;
  }

  has(offset: number): boolean {
    const run = this.#runs[this.#at(offset)];
    return run !== undefined && run.first <= offset;
  }

  /** The first offset at or after `offset` that is not in the set. */
  nextOutside(offset: number): number {
    const run = this.#runs[this.#at(offset)];
    return run !== undefined && run.first <= offset ? run.last + 1 : offset;
  }

  add({ first, last }: OffsetRange): void {
    // Adjacent and overlapping runs are merged with the new one.
    const from = this.#at(first - 1);
    let to = from;
    while (to < this.#runs.length && this.#runs[to]!.first <= last + 1) to += 1;
    const joined = {
      first: Math.min(first, this.#runs[from]?.first ?? first),
      last: Math.max(last, this.#runs[to - 1]?.last ?? last),
    };
    this.#size += lengthOf(joined);
    for (let at = from; at < to; at += 1) this.#size -= lengthOf(this.#runs[at]!);
    if (to === from) this.#runs.splice(from, 0, { first, last });
    else this.#runs.splice(from, to - from, joined);
  }

  delete(offset: number): void {
    const at = this.#at(offset);
    const run = this.#runs[at];
    if (run === undefined || run.first > offset) return;
    const parts = [
      { first: run.first, last: offset - 1 },
      { first: offset + 1, last: run.last },
    ];
    this.#runs.splice(at, 1, ...parts.filter(({ first, last }) => first <= last));
    this.#size -= 1;
  }

  /** The parts of a range that are not in the set. */
  gapsIn(range: OffsetRange): readonly OffsetRange[] {
    const gaps: OffsetRange[] = [];
    for (let first = this.nextOutside(range.first); first <= range.last; ) {
      const last = Math.min(range.last, (this.#runs[this.#at(first)]?.first ?? Number.POSITIVE_INFINITY) - 1);
      gaps.push({ first, last });
      first = this.nextOutside(last + 1);
    }
    return gaps;
  }

  /**
   * Removes everything below `offset`, and the run that contains it. @returns nextOutside(offset) before the removal.
   */
  passFrom(offset: number): number {
    let passed = 0;
    let next = offset;
    while (passed < this.#runs.length && this.#runs[passed]!.first <= next) {
      next = Math.max(next, this.#runs[passed]!.last + 1);
      this.#size -= lengthOf(this.#runs[passed]!);
      passed += 1;
    }
    if (passed > 0) this.#runs = this.#runs.slice(passed);
    return next;
  }

  copy(): OffsetSet {
    const copy = new OffsetSet();
    copy.#runs = [...this.#runs];
    copy.#size = this.#size;
    return copy;
  }

  /** @param base A lower bound for the offsets in the set. */
  encode(writer: ByteWriter, base: number): void {
    const chunks = new Map<number, OffsetRange[]>();
    for (const { first, last } of this.#runs) {
      for (let from = first; from <= last; ) {
        const chunk = Math.floor((from - base) / CHUNK_OFFSETS);
        const to = Math.min(last, base + (chunk + 1) * CHUNK_OFFSETS - 1);
        const start = base + chunk * CHUNK_OFFSETS;
        const runs = chunks.get(chunk) ?? [];
        runs.push({ first: from - start, last: to - start });
        chunks.set(chunk, runs);
        from = to + 1;
      }
    }
    writer.varint(chunks.size);
    for (const [chunk, runs] of chunks) {
      writer.varint(chunk);
      const bitBytes = Math.floor(runs.at(-1)!.last / 8) + 1;
      if (runs.length * RUN_BYTES <= bitBytes) writeRuns(writer, runs);
      else writeBits(writer, runs, bitBytes);
    }
  }

  static decode(reader: ByteReader, base: number): OffsetSet {
    const set = new OffsetSet();
    for (let left = reader.varint(); left > 0; left -= 1) {
      const start = base + reader.varint() * CHUNK_OFFSETS;
      const runs = reader.u8() === AS_RUNS ? readRuns(reader) : readBits(reader);
      for (const { first, last } of runs) set.add({ first: start + first, last: start + last });
    }
    return set;
  }

  /** The index of the first run that ends at or after `offset`. */
  #at(offset: number): number {
    let low = 0;
    let high = this.#runs.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.#runs[middle]!.last < offset) low = middle + 1;
      else high = middle;
    }
    return low;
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
