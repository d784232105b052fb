/**
 * Positions between two marks of a sparse index, remembered from an earlier lookup by offset. With them a lookup among
 * small entries reads 4 KiB instead of 64 KiB. They come from unchecked fields, so they are only hints: the reader
 * checks the entry that a waypoint leads to, and falls back to the mark.
 */
import type { ByteCount, LogIndex, Offset } from '../types.ts';
import type { Mark } from './index-table.ts';

export const WAYPOINT_EVERY_BYTES: ByteCount = 4 * 1024;
/** The number of marks with waypoints in all logs of the process. They take about 3 MiB, and cover 256 MiB. */
const MARKS_MAX = 4_096;

/** The start of an entry. */
export interface Waypoint {
  readonly index: LogIndex;
  readonly position: ByteCount;
}

/** An entry and the offset after its records. */
export interface SkimmedEntry extends Waypoint {
  readonly nextOffset: Offset;
  /** The position after the entry. */
  readonly end: ByteCount;
}

/** The entries from `start` up to the position `end`. */
export interface Span {
  readonly start: Waypoint;
  readonly end: ByteCount;
}

/** The numbers of a waypoint, in the order of the fields of SkimmedEntry. */
const [INDEX, POSITION, NEXT_OFFSET, END, NUMBERS] = [0, 1, 2, 3, 4];

/** The waypoints of each mark, oldest first. */
const KNOWN = new Map<Mark, { readonly owner: Waypoints; readonly numbers: readonly number[] }>();

/** The waypoints of one log. The log takes a new instance when its layout changes. */
export class Waypoints {
  /** @param entries Consecutive entries from the mark on. */
  remember(mark: Mark, entries: readonly SkimmedEntry[]): void {
    const numbers: number[] = [];
    for (const entry of entries) {
      const isDue = numbers.length === 0 || entry.position >= numbers.at(POSITION - NUMBERS)! + WAYPOINT_EVERY_BYTES;
      if (isDue || entry === entries.at(-1)) numbers.push(entry.index, entry.position, entry.nextOffset, entry.end);
    }
    KNOWN.delete(mark);
    KNOWN.set(mark, { owner: this, numbers });
    if (KNOWN.size > MARKS_MAX) KNOWN.delete(KNOWN.keys().next().value!);
  }

  /**
   * Returns a span with the entries of the offsets from `first` to `last`. It begins with an earlier entry, or at the
   * mark. Returns undefined if the waypoints do not reach so far.
   */
  around(mark: Mark, first: Offset, last: Offset): Span | undefined {
    const known = KNOWN.get(mark);
    if (known?.owner !== this) return undefined;
    const { numbers } = known;
    let before = 0;
    for (let at = 0; at < numbers.length; at += NUMBERS) {
      const nextOffset = numbers[at + NEXT_OFFSET]!;
      if (nextOffset <= first) before = at;
      if (nextOffset <= last) continue;
      const start = before === 0 ? mark : { index: numbers[before + INDEX]!, position: numbers[before + POSITION]! };
      return { start, end: numbers[at + END]! };
    }
    return undefined;
  }
}
