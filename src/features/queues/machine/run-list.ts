/**
 * Sorted, disjoint ranges of offsets. They are kept in small immutable blocks, so that millions of them take 16 bytes
 * each, a change rewrites one block, and a copy shares all blocks.
 */

/** An inclusive range. */
export interface OffsetRange {
  readonly first: number;
  readonly last: number;
}

/** The first and the last offset of each run. Never empty. */
type Block = readonly number[];

const BLOCK_NUMBERS_MAX = 256;
/** The number of runs that one replace() may insert. */
export const INSERTED_RUNS_MAX: number = BLOCK_NUMBERS_MAX / 4;

export class RunList {
  #blocks: Block[] = [];
  /** The number of offsets in each block. */
  #sizes: number[] = [];
  #count = 0;
  #size = 0;

  /** The number of runs. */
  get count(): number {
    return this.#count;
  }

  /** The number of offsets in all runs. */
  get size(): number {
    return this.#size;
  }

  get lastOffset(): number | undefined {
    return this.#blocks.at(-1)?.at(-1);
  }

  /** The first run that ends at or after `offset`. */
  find(offset: number): OffsetRange | undefined {
    const block = this.#blocks[this.#blockAt(offset)];
    if (block === undefined) return undefined;
    const at = runAt(block, offset);
    return { first: block[at]!, last: block[at + 1]! };
  }

  /** The run with this many runs before it. */
  at(index: number): OffsetRange | undefined {
    let at = 2 * index;
    for (const block of this.#blocks) {
      if (at < block.length) return { first: block[at]!, last: block[at + 1]! };
      at -= block.length;
    }
    return undefined;
  }

  /** Yields the runs that end at or after `offset`. The list must not change meanwhile. */
  *from(offset: number): Generator<OffsetRange> {
    for (let index = this.#blockAt(offset); index < this.#blocks.length; index += 1) {
      const block = this.#blocks[index]!;
      for (let at = runAt(block, offset); at < block.length; at += 2) yield { first: block[at]!, last: block[at + 1]! };
    }
  }

  /** The number of offsets below `offset`. */
  sizeBelow(offset: number): number {
    const end = this.#blockAt(offset);
    let size = sizeOf(this.#blocks[end] ?? [], offset);
    for (let index = 0; index < end; index += 1) size += this.#sizes[index]!;
    return size;
  }

  /** Replaces the whole of each run that overlaps `range`. @param runs Sorted, and between the runs that stay. */
  replace({ first, last }: OffsetRange, runs: readonly OffsetRange[]): void {
    const lastIndex = Math.max(0, this.#blocks.length - 1);
    const [from, to] = [Math.min(this.#blockAt(first), lastIndex), Math.min(this.#blockAt(last), lastIndex)];
    const [head, tail] = [this.#blocks[from] ?? [], this.#blocks[to] ?? []];
    const start = runAt(head, first);
    let end = runAt(tail, last);
    if (end < tail.length && tail[end]! <= last) end += 2;
    const joined = head.slice(0, start);
    for (const run of runs) joined.push(run.first, run.last);
    for (let at = end; at < tail.length; at += 1) joined.push(tail[at]!);
    const middle = joined.length > BLOCK_NUMBERS_MAX ? 2 * Math.floor(joined.length / 4) : 0;
    // The slices have no spare capacity, unlike an array that has grown.
    const blocks = [joined.slice(0, middle), joined.slice(middle)].filter(({ length }) => length > 0);
    const sizes = blocks.map((block) => sizeOf(block));
    for (const { length } of this.#blocks.splice(from, to - from + 1, ...blocks)) this.#count -= length / 2;
    for (const size of this.#sizes.splice(from, to - from + 1, ...sizes)) this.#size -= size;
    this.#count += joined.length / 2;
    for (const size of sizes) this.#size += size;
  }

  copy(): RunList {
    const copy = new RunList();
    copy.#blocks = [...this.#blocks];
    copy.#sizes = [...this.#sizes];
    copy.#count = this.#count;
    copy.#size = this.#size;
    return copy;
  }

  /** The index of the first block that ends at or after `offset`. */
  #blockAt(offset: number): number {
    let [low, high] = [0, this.#blocks.length];
    while (low < high) {
      const middle = (low + high) >>> 1;
      const block = this.#blocks[middle]!;
      if (block[block.length - 1]! < offset) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}

/** The number of offsets in a block that are below `end`. */
function sizeOf(block: Block, end = Number.POSITIVE_INFINITY): number {
  let size = 0;
  for (let at = 0; at < block.length && block[at]! < end; at += 2)
    size += Math.min(block[at + 1]! + 1, end) - block[at]!;
  return size;
}

/** The position in a block of the first run that ends at or after `offset`. */
function runAt(block: Block, offset: number): number {
  let [low, high] = [0, block.length / 2];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (block[2 * middle + 1]! < offset) low = middle + 1;
    else high = middle;
  }
  return 2 * low;
}
