import { expect, test } from 'vitest';
import { type Reservation, SnapshotPace } from '../../src/partition/snapshots/snapshot-pace.ts';

function setUp(bytesPerSecond: number) {
  const state = { nowMs: 0, bytesPerSecond };
  const clock = { nowMs: () => state.nowMs, monotonicMs: () => state.nowMs };
  const pace = new SnapshotPace(() => state.bytesPerSecond, clock);
  /** Waits as a sender does, and returns the time at which it may send. */
  const sentAtMs = (reservation: Reservation): number => {
    for (let sleepMs = reservation(); sleepMs > 0; sleepMs = reservation()) state.nowMs += sleepMs;
    return state.nowMs;
  };
  return { state, pace, sentAtMs };
}

test('reservations are served in order at the rate, and idle time is not saved up', () => {
  const { state, pace, sentAtMs } = setUp(1_000);
  expect([500, 250, 250].map((bytes) => pace.reserve(bytes)).map(sentAtMs)).toEqual([0, 500, 750]);
  state.nowMs = 60_000;
  expect([500, 500].map((bytes) => pace.reserve(bytes)).map(sentAtMs)).toEqual([60_000, 60_500]);
});

test.each([
  { bytesPerSecond: 32_000, expectedMs: 1_000 },
  { bytesPerSecond: 500, expectedMs: 64_000 },
])('a new rate of $bytesPerSecond applies to a sender that already waits', ({ bytesPerSecond, expectedMs }) => {
  const { state, pace, sentAtMs } = setUp(1_000);
  pace.reserve(32_000);
  const waiting = pace.reserve(1);
  state.bytesPerSecond = bytesPerSecond;
  expect(sentAtMs(waiting)).toBe(expectedMs);
});

test('nothing waits without a limit', () => {
  const { pace } = setUp(Number.POSITIVE_INFINITY);
  expect([1e9, 1e9, 1e9].map((bytes) => pace.reserve(bytes)())).toEqual([0, 0, 0]);
});
