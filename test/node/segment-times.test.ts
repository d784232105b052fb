/** Retention by age after a clock that was years ahead: the append times that it left do not keep records. */
import { expect, test } from 'vitest';
import type { Clock } from '../../src/base/env.ts';
import { isSealDue, type SegmentView, trimTarget } from '../../src/node/retention.ts';
import { SegmentTimes } from '../../src/node/segment-times.ts';

const YEARS_MS = 10 * 365 * 86_400_000;
const retention = { maxAgeMs: 1_000, maxBytes: undefined, maxRecords: undefined };

function segment(firstOffset: number, isSealed: boolean, timeMs: number): SegmentView {
  const times = { firstAppendTimeMs: timeMs, lastAppendTimeMs: timeMs };
  return { firstOffset, nextOffset: firstOffset + 5, bytes: 100, isSealed, ...times };
}

/** A wall clock that is ahead of the monotonic one. */
const at = (monotonicMs: number, aheadMs = 0): Clock => ({
  nowMs: () => monotonicMs + aheadMs,
  monotonicMs: () => monotonicMs,
});

test('records with a future timestamp age from the moment the node saw them', () => {
  const [times, partition] = [new SegmentTimes(), {}];
  const active = [segment(0, false, YEARS_MS)];
  const isDue = (nowMs: number): boolean =>
    isSealDue(times.of(partition, undefined, active, at(nowMs)).at(-1)!, { logStart: 0, retention, nowMs });
  expect([isDue(5_000), isDue(5_200), isDue(5_300)]).toEqual([false, false, true]);
  const sealed = [segment(0, true, YEARS_MS), segment(5, false, YEARS_MS)];
  const target = (nowMs: number): number =>
    trimTarget(times.of(partition, undefined, sealed, at(nowMs)), retention, nowMs);
  expect([target(5_400), target(6_400), target(6_401)]).toEqual([0, 0, 5]);
});

test('other times stay as they are, and a wall clock that is corrected makes no record older', () => {
  const [times, partition] = [new SegmentTimes(), {}];
  const segments = [segment(0, true, 4_000), segment(5, false, 5_000)];
  expect(times.of(partition, undefined, segments, at(5_000))).toBe(segments);
  const ahead = [segment(0, true, YEARS_MS), segment(5, false, YEARS_MS)];
  const ageAt = (clock: Clock): number =>
    clock.nowMs() - times.of(partition, undefined, ahead, clock)[0]!.lastAppendTimeMs;
  const ages = [at(9_000), at(9_100, -7_000), at(9_200, 86_400_000), at(9_300)].map(ageAt);
  expect(ages).toEqual([0, 100, 200, 300]);
});
