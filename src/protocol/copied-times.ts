/**
 * Copies keep append times. A copy with the mark `hasTimes` stores each batch with the time of its source. Append times
 * never decrease within a log, so the clock of such a copy stands still between its batches.
 *
 * Invariant: a time selects the same records in a copy as in its source, or the read is refused. The history of the
 * topic says where times are missing:
 *
 * - A timeline without `hasTimes` follows records that have the time of their copying.
 * - `untimed` has the times that select other records, because the log of a copy was already past them.
 *
 * The time between a recovery point and its restore is no age, or retention would empty an old backup at once.
 */
import { followsLoss, isSameTimeline, type Period, type Timeline } from './timelines.ts';
import type { MirrorMark } from './topics.ts';

export interface TopicTimes {
  readonly timelines?: readonly Timeline[] | undefined;
  readonly mirror?: Pick<MirrorMark, 'isPromoted' | 'takenAtMs'> | undefined;
}

const NONE: readonly Period[] = [];

/** The periods that are no age, oldest first. That of an unfinished restore lasts until now. */
export function pausesOf({ timelines, mirror }: TopicTimes = {}, nowMs: number): readonly Period[] {
  if (timelines === undefined) return NONE;
  const open = mirror?.isPromoted === true ? undefined : pauseSince(mirror?.takenAtMs, nowMs);
  return [...timelines.flatMap(({ paused }) => paused ?? []), ...(open === undefined ? [] : [open])];
}

/** Undefined without a recovery point, or if the clocks put it into the future. */
export function pauseSince(takenAtMs: number | undefined, nowMs: number): Period | undefined {
  const untilMs = Math.floor(nowMs);
  return takenAtMs !== undefined && takenAtMs < untilMs ? { fromMs: takenAtMs, untilMs } : undefined;
}

/** The time from which the age of a record counts. */
export function ageStartOf(pauses: readonly Period[], appendTimeMs: number): number {
  return pauses.reduce(
    (timeMs, { fromMs, untilMs }) => (timeMs < untilMs ? untilMs - Math.max(0, fromMs - timeMs) : timeMs),
    appendTimeMs,
  );
}

/** The inverse of ageStartOf(): a record's age counts from before `timeMs` if it was appended before the result. */
export function appendTimeOf(pauses: readonly Period[], timeMs: number): number {
  const before = (ms: number, { fromMs, untilMs }: Period): number => (ms <= untilMs ? ms - (untilMs - fromMs) : ms);
  return Math.max(0, pauses.reduceRight(before, timeMs));
}

/** The offset below which the records of a partition have the time at which they were copied. */
export function untimedEndOf({ timelines }: TopicTimes, partition: number): number {
  return timelines?.findLast(lacksTimes)?.firstOffsets[partition] ?? 0;
}

function lacksTimes(timeline: Timeline): boolean {
  return timeline.hasTimes !== true && timeline.firstOffsets.length > 0 && !followsLoss(timeline);
}

/** Adds a period to the `untimed` of the last timeline. */
export function withUntimed(history: readonly Timeline[], added: Period): readonly Timeline[] {
  const last = history.at(-1)!;
  return history.with(-1, { ...last, untimed: joined(last.untimed, added) });
}

/** The shortest period that covers both. */
export function joined(one: Period | undefined, other: Period): Period {
  const { fromMs, untilMs } = one ?? other;
  return { fromMs: Math.min(fromMs, other.fromMs), untilMs: Math.max(untilMs, other.untilMs) };
}

/** A copy takes the history of its source, but must remember which times its own log lacks. */
export function withOwnUntimed(
  given: readonly Timeline[],
  own: readonly Timeline[],
  nowMs: number,
): readonly Timeline[] {
  return own.reduce((history, timeline) => {
    const same = given.find((other) => isSameTimeline(other, timeline));
    if (same === undefined && lacksTimes(timeline)) return withUntimed(history, { fromMs: 0, untilMs: nowMs });
    const { untimed } = timeline;
    return untimed === undefined || covers(same?.untimed, untimed) ? history : withUntimed(history, untimed);
  }, given);
}

export function covers(outer: Period | undefined, inner: Period): boolean {
  return outer !== undefined && outer.fromMs <= inner.fromMs && inner.untilMs <= outer.untilMs;
}

/** The history for a copy that keeps no times. */
export function withoutTimes(history: readonly Timeline[]): readonly Timeline[] {
  return history.map(({ hasTimes: _hasTimes, paused: _paused, untimed: _untimed, ...timeline }) => timeline);
}
