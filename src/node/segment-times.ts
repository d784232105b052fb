/**
 * When the records of a segment were appended, for retention. Append times never go back within a partition: after a
 * clock that was years ahead, all later records have its time, and would be kept for years. So a time in the future is
 * replaced by the moment at which this node first saw the segment with records, or sealed. After a restart it begins
 * again, and keeps records longer, never shorter.
 *
 * The time between a recovery point and its restore is no age (copied-times.ts), so earlier times are moved past it.
 */
import type { Clock } from '../base/env.ts';
import { ageStartOf, pausesOf, type TopicTimes } from '../protocol/copied-times.ts';
import type { SegmentView } from './retention.ts';
import { Sightings } from './sightings.ts';

/** The sightings use the monotonic clock, so that correcting the wall clock makes no record older. */
interface Seen {
  /** When each segment was first seen with records, by its first offset. */
  readonly filledMs: ReadonlyMap<number, number>;
  /** When offsets were first seen sealed. This outlasts their move from segments into objects of the archive. */
  readonly sealed: Sightings;
}

export class SegmentTimes {
  /** Only partitions with times in the future have any sightings. */
  readonly #seen = new WeakMap<object, Seen>();

  of(
    partition: object,
    topic: TopicTimes | undefined,
    segments: readonly SegmentView[],
    clock: Clock,
  ): readonly SegmentView[] {
    const past = this.#withoutFuture(partition, segments, clock);
    const pauses = pausesOf(topic, clock.nowMs());
    if (pauses.length === 0) return past;
    return past.map((segment) => ({
      ...segment,
      firstAppendTimeMs: ageStartOf(pauses, segment.firstAppendTimeMs),
      lastAppendTimeMs: ageStartOf(pauses, segment.lastAppendTimeMs),
    }));
  }

  #withoutFuture(partition: object, segments: readonly SegmentView[], clock: Clock): readonly SegmentView[] {
    const nowMs = clock.nowMs();
    if ((segments.at(-1)?.lastAppendTimeMs ?? 0) <= nowMs) {
      this.#seen.delete(partition);
      return segments;
    }
    const monotonicMs = clock.monotonicMs();
    const before = this.#seen.get(partition);
    const seen = { filledMs: new Map<number, number>(), sealed: before?.sealed ?? new Sightings() };
    this.#seen.set(partition, seen);
    const start = segments[0]!.firstOffset;
    seen.sealed.note(start, segments.findLast(({ isSealed }) => isSealed)?.nextOffset ?? start, monotonicMs);
    return segments.map((segment) => {
      const { firstOffset, nextOffset, firstAppendTimeMs, lastAppendTimeMs, isSealed } = segment;
      if (nextOffset === firstOffset && !isSealed) return segment;
      const filledMs = before?.filledMs.get(firstOffset) ?? monotonicMs;
      seen.filledMs.set(firstOffset, filledMs);
      // A sealed segment without records is as old as the records before it.
      const sealedMs = isSealed ? (seen.sealed.timeOf(nextOffset - 1) ?? filledMs) : undefined;
      const wallMs = (seenMs: number): number => Math.floor(nowMs - (monotonicMs - seenMs));
      return {
        ...segment,
        firstAppendTimeMs: Math.min(firstAppendTimeMs, wallMs(filledMs)),
        lastAppendTimeMs: Math.min(lastAppendTimeMs, wallMs(sealedMs ?? monotonicMs)),
      };
    });
  }
}
