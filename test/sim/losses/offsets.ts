/**
 * The oracle of offsets across losses: an offset never names two records, and a log has no other gaps than those that
 * follow an accepted loss. A fork without a timeline is exempt, as in docs/cursors.md: it reuses the offsets.
 */
import { Violation } from '../invariants/view.ts';

/** What one partition should hold. */
export class Offsets {
  /** The value at each offset, in order, including those that were trimmed or compacted. */
  readonly values: Map<number, string> = new Map();
  tail = 0;
  readonly #name: string;
  /** No record that may not be reused has had an offset from here on. */
  #unused = 0;
  #mustSkip = false;
  /** The ends of the gaps. A log that loses a gap without a timeline skips to the same end again. */
  readonly #gapEnds = new Set<number>();

  constructor(name: string) {
    this.#name = name;
  }

  /** Gives up the records from `tail` on. */
  forked(tail: number, hasTimeline: boolean): void {
    const isBoundary = tail === 0 || this.values.has(tail - 1) || this.#gapEnds.has(tail);
    if (tail > this.tail || !isBoundary) throw new Violation(`${this.#name} ends at ${tail}, where it never has`);
    for (const offset of this.values.keys()) if (offset >= tail) this.values.delete(offset);
    this.tail = tail;
    if (hasTimeline) this.#mustSkip = true;
    else this.#unused = tail;
  }

  appended(offset: number, value: string): void {
    const what = `${value} has offset ${offset} of ${this.#name}`;
    if (offset < this.#unused) throw new Violation(`${what}, and lost records had offsets up to ${this.#unused - 1}`);
    const isDue = this.#mustSkip ? offset > this.tail : offset === this.tail || this.#gapEnds.has(offset);
    if (!isDue) throw new Violation(`${what}, whose tail is ${this.tail}${this.#mustSkip ? ' after a loss' : ''}`);
    if (offset > this.tail) this.#gapEnds.add(offset);
    this.#mustSkip = false;
    this.values.set(offset, value);
    this.tail = offset + 1;
    this.#unused = this.tail;
  }
}
