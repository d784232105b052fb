/** When each offset was first seen in a range, which gains offsets at its end and loses them at its start. */
import { firstWhere } from '../base/binary-search.ts';
export class Sightings {
  /** The ends that the range has had, ascending. */
  readonly #ends: { end: number; readonly atMs: number }[] = [];

  /** Records that the range now reaches from `start` to before `end`. */
  note(start: number, end: number, nowMs: number): void {
    const ends = this.#ends;
    // A range that shrinks at its end may get other records at those offsets.
    const last = this.#positionOf(end - 1);
    if (last === ends.length) ends.push({ end, atMs: nowMs });
    ends.length = last + 1;
    ends[last]!.end = end;
    ends.splice(0, this.#positionOf(start));
  }

  /** Returns undefined for an offset after the range. */
  timeOf(offset: number): number | undefined {
    return this.#ends[this.#positionOf(offset)]?.atMs;
  }

  #positionOf(offset: number): number {
    return firstWhere(0, this.#ends.length, (at) => this.#ends[at]!.end > offset);
  }
}
