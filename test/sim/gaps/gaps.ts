/**
 * The offsets that a partition has given up, as the catalog declares them. Oracles count records by their *rank*: the
 * offset that a record would have without the gaps. Ranks are dense, so any other hole is still a loss.
 *
 * A gap begins at the tail, so declaring it changes no rank.
 */
import type { OffsetRange } from '../../../src/features/queues/machine/offset-set.ts';
import type { LostRange } from '../../../src/protocol/lost-offsets.ts';
import { Violation } from '../invariants/violation.ts';

export class Gaps {
  readonly ranges: readonly LostRange[];

  /** @param ranges In ascending order. */
  constructor(ranges: readonly LostRange[] = []) {
    this.ranges = ranges;
  }

  /** The number of offsets below this one that are in no gap. */
  countBelow(offset: number): number {
    return this.ranges.reduce((count, { from, to }) => count - Math.max(0, Math.min(to, offset) - from), offset);
  }

  /** The rank of the record that follows a position. Both ends of a gap are valid positions. */
  rankAt(position: number): number {
    const gap = this.ranges.find(({ from, to }) => from < position && position < to);
    if (gap !== undefined) throw new Violation(`the position ${position} is in the gap from ${gap.from} to ${gap.to}`);
    return this.countBelow(position);
  }

  rankOf(offset: number): number {
    const gap = this.ranges.find(({ from, to }) => from <= offset && offset < to);
    if (gap !== undefined) throw new Violation(`a record at ${offset} is in the gap from ${gap.from} to ${gap.to}`);
    return this.countBelow(offset);
  }

  /** The offset of the record with this rank. */
  offsetOf(rank: number): number {
    return this.ranges.reduce((offset, { from, to }) => (offset < from ? offset : offset + to - from), rank);
  }

  /** The position that follows so many records. */
  positionAfter(count: number): number {
    return count <= 0 ? 0 : this.offsetOf(count - 1) + 1;
  }

  /** A position from `first` on. @param choose Gets the number of records up to `end`, and returns how many to pass. */
  positionIn(first: number, end: number, choose: (count: number) => number): number {
    const below = this.countBelow(first);
    return Math.max(first, this.positionAfter(below + choose(this.countBelow(end) - below)));
  }

  /** The offsets of these ranges that are in no gap. */
  offsetsIn(ranges: readonly OffsetRange[]): number[] {
    return ranges.flatMap(({ first, last }) => {
      const below = this.countBelow(first);
      return Array.from({ length: this.countBelow(last + 1) - below }, (_, at) => this.offsetOf(below + at));
    });
  }
}
