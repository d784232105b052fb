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

export class RunList {
  #blocks: Block[] = [];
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

  /** Yields the runs that end at or after `offset`. The list must not change meanwhile. */
  *from(offset: number): Generator<OffsetRange> {
    for (let index = this.#blockAt(offset); index < this.#blocks.length; index += 1) {
      const block = this.#blocks[index]!;
      for (let at = runAt(block, offset); at < block.length; at += 2) yield { first: block[at]!, last: block[at + 1]! };
    }
  }

  /** The number of offsets below `offset`. */
  sizeBelow(offset: number): number {
    let size = 0;
    for (const block of this.#blocks) {
      for (let at = 0; at < block.length; at += 2) {
        if (block[at]! >= offset) return size;
        size += Math.min(block[at + 1]! + 1, offset) - block[at]!;
      }
    }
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
    for (let index = from; index <= to; index += 1) {
      const block = this.#blocks[index] ?? [];
      this.#tally(block, index === from ? start : 0, index === to ? end : block.length, -1);
    }
    const added = runs.flatMap((run) => [run.first, run.last]);
    this.#tally(added, 0, added.length, 1);
    const joined = head.slice(0, start).concat(added, tail.slice(end));
    const middle = joined.length > BLOCK_NUMBERS_MAX ? 2 * Math.floor(joined.length / 4) : 0;
    const blocks = middle === 0 ? [joined] : [joined.slice(0, middle), joined.slice(middle)];
    this.#blocks.splice(from, to - from + 1, ...(joined.length === 0 ? [] : blocks));
  }

  copy(): RunList {
    const copy = new RunList();
    copy.#blocks = [...this.#blocks];
    copy.#count = this.#count;
    copy.#size = this.#size;
    return copy;
  }

  #tally(block: Block, start: number, end: number, sign: 1 | -1): void {
    for (let at = start; at < end; at += 2) {
      this.#count += sign;
      this.#size += sign * (block[at + 1]! - block[at]! + 1);
    }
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
