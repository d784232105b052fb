import { expect, test } from 'vitest';
import type { TimerHandle } from '../../src/base/env.ts';
import { longTimers, PLATFORM_DELAY_MS_MAX } from '../../src/base/long-timers.ts';
import { SimTime } from '../../src/testing/sim-time.ts';

const DAY_MS = 24 * 3_600_000;

/** As Node.js and browsers have them: one that is too long ends at once. */
function platform(time: SimTime): Pick<Parameters<typeof longTimers>[0], 'after' | 'every'> {
  const add = (ms: number, periodMs: number | undefined, fn: () => void): TimerHandle =>
    time.add(ms > PLATFORM_DELAY_MS_MAX ? 1 : ms, periodMs, fn);
  return { after: (ms, fn) => add(ms, undefined, fn), every: (ms, fn) => add(ms, ms, fn) };
}

test.each([0, 1_000, 24 * DAY_MS, 30 * DAY_MS, 400 * DAY_MS])('a timer of %i ms ends in time', async (delayMs) => {
  const time = new SimTime();
  const beganMs = time.nowMs;
  const ended: number[] = [];
  longTimers(platform(time)).after(delayMs, () => ended.push(time.nowMs - beganMs));
  await time.advance(500 * DAY_MS);
  expect(ended).toEqual([delayMs]);
});

test('a period may be as long, and an endless timer never ends', async () => {
  const time = new SimTime();
  const beganMs = time.nowMs;
  const days: number[] = [];
  const { after, every } = longTimers(platform(time));
  const timer = every(30 * DAY_MS, () => days.push((time.nowMs - beganMs) / DAY_MS));
  for (const endless of [Number.POSITIVE_INFINITY, Number.MAX_SAFE_INTEGER]) after(endless, () => days.push(-1));
  await time.advance(70 * DAY_MS);
  timer.cancel();
  await time.advance(70 * DAY_MS);
  expect(days).toEqual([30, 60]);
});

test('a long timer can be cancelled at any time', async () => {
  const time = new SimTime();
  let isEnded = false;
  const timer = longTimers(platform(time)).after(60 * DAY_MS, () => {
    isEnded = true;
  });
  await time.advance(40 * DAY_MS);
  timer.cancel();
  await time.advance(40 * DAY_MS);
  expect(isEnded).toBe(false);
});
