/**
 * Positions between two marks of a sparse index, remembered from an earlier lookup by offset. With them a lookup among
 * small entries reads 4 KiB instead of 64 KiB. They come from unchecked fields, so they are only hints: the reader
 * checks the entry that a waypoint leads to, and falls back to the mark.
 */
import type { ByteCount, LogIndex, Offset } from '../types.ts';
import type { Mark } from './index-table.ts';

export const WAYPOINT_EVERY_BYTES: ByteCount = 4 * 1024;
/** The number of marks with waypoints in all logs of the process. They take about 2 MiB, and cover 256 MiB. */
const MARKS_MAX = 4_096;

/** The start of an entry. */
export interface Waypoint {
  readonly index: LogIndex;
  readonly position: ByteCount;
}

/** An entry and the offset after its records. */
export interface SkimmedEntry extends Waypoint {
  readonly nextOffset: Offset;
}

/** The waypoints of each mark, oldest first. Each is three numbers: next offset, index and position. */
const KNOWN = new Map<Mark, { readonly owner: Waypoints; readonly numbers: readonly number[] }>();

/** The waypoints of one log. The log takes a new instance when its layout changes. */
export class Waypoints {
  /** @param entries Consecutive entries from the mark on. */
  remember(mark: Mark, entries: readonly SkimmedEntry[]): void {
    const numbers: number[] = [];
    for (const entry of entries) {
      const isDue = entry.position >= (numbers.at(-1) ?? -WAYPOINT_EVERY_BYTES) + WAYPOINT_EVERY_BYTES;
      if (isDue || entry === entries.at(-1)) numbers.push(entry.nextOffset, entry.index, entry.position);
    }
    KNOWN.delete(mark);
    KNOWN.set(mark, { owner: this, numbers });
    if (KNOWN.size > MARKS_MAX) KNOWN.delete(KNOWN.keys().next().value!);
  }

  /**
   * Returns the last waypoint before the first entry whose next offset is at least `least`, or the mark if that is its
   * entry. Returns undefined if the waypoints do not reach so far.
   */
  before(mark: Mark, least: Offset): Waypoint | undefined {
    const known = KNOWN.get(mark);
    if (known?.owner !== this) return undefined;
    const { numbers } = known;
    for (let at = 0; at < numbers.length; at += 3) {
      if (numbers[at]! >= least) return at <= 3 ? mark : { index: numbers[at - 2]!, position: numbers[at - 1]! };
    }
    return undefined;
  }
}
