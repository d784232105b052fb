/**
 * When the records of a segment were appended, for retention. Append times never go back within a partition: after a
 * clock that was years ahead, all later records have its time, and would be kept for years. So a time in the future is
 * replaced by the moment at which this node first saw the segment with records, or sealed. After a restart it begins
 * again, and keeps records longer, never shorter.
 */
import type { Clock } from '../base/env.ts';
import type { SegmentView } from './retention.ts';

/**
 * When a segment was first seen. It uses the monotonic clock, so that correcting the wall clock makes no record older.
 */
interface Seen {
  readonly filledMs: number;
  /** When it was first seen sealed, or undefined if it is not. */
  readonly sealedMs: number | undefined;
}

export class SegmentTimes {
  /** The sightings by partition and first offset of the segment. Only partitions with times in the future have any. */
  readonly #seen = new WeakMap<object, ReadonlyMap<number, Seen>>();

  of(partition: object, segments: readonly SegmentView[], clock: Clock): readonly SegmentView[] {
    const nowMs = clock.nowMs();
    if ((segments.at(-1)?.lastAppendTimeMs ?? 0) <= nowMs) {
      this.#seen.delete(partition);
      return segments;
    }
    const monotonicMs = clock.monotonicMs();
    const before = this.#seen.get(partition);
    const seen = new Map<number, Seen>();
    this.#seen.set(partition, seen);
    return segments.map((segment) => {
      const { firstOffset, nextOffset, firstAppendTimeMs, lastAppendTimeMs, isSealed } = segment;
      if (nextOffset === firstOffset && !isSealed) return segment;
      const known = before?.get(firstOffset);
      const filledMs = known?.filledMs ?? monotonicMs;
      const sealedMs = isSealed ? (known?.sealedMs ?? monotonicMs) : undefined;
      seen.set(firstOffset, { filledMs, sealedMs });
      const wallMs = (seenMs: number): number => Math.floor(nowMs - (monotonicMs - seenMs));
      return {
        ...segment,
        firstAppendTimeMs: Math.min(firstAppendTimeMs, wallMs(filledMs)),
        lastAppendTimeMs: Math.min(lastAppendTimeMs, wallMs(sealedMs ?? monotonicMs)),
      };
    });
  }
}
