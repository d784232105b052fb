/** How loops of an application share the event loop with everything else. */
import { expect, test } from 'vitest';
import { TimeSlicer } from '../../src/client/waiting/time-slicer.ts';
import { SimTime } from '../../src/testing/sim-time.ts';

const TICK_MS = 1;

function world(): { readonly time: SimTime; readonly slicer: TimeSlicer; longestMs(): number } {
  const time = new SimTime();
  const timers = {
    after: (delayMs: number, fn: () => void) => time.add(delayMs, undefined, fn),
    every: (periodMs: number, fn: () => void) => time.add(periodMs, periodMs, fn),
    soon: (fn: () => void) => void time.add(0, undefined, fn),
  };
  let [longestMs, lastMs] = [0, time.nowMs];
  timers.every(TICK_MS, () => {
    longestMs = Math.max(longestMs, time.nowMs - lastMs);
    lastMs = time.nowMs;
  });
  const clock = { nowMs: () => time.nowMs, monotonicMs: () => time.nowMs };
  return { time, slicer: new TimeSlicer({ clock, timers }), longestMs: () => longestMs };
}

test.each([0.01, 0.2, 3])('a timer fires between steps of %d ms, and all steps are gone', async (stepMs) => {
  const { time, slicer, longestMs } = world();
  let [gone, left] = [0, 0];
  const loop = async (): Promise<void> => {
    for (; gone < 2_000; gone += 1, left -= 1) {
      if (left === 0) {
        await slicer.next();
        left = slicer.steps;
      }
      time.nowMs += stepMs;
    }
  };
  const ended = loop();
  await time.advance(10_000);
  await ended;
  expect(gone).toBe(2_000);
  expect(longestMs()).toBeLessThan(50);
});

test('several loops run one after the other', async () => {
  const { time, slicer, longestMs } = world();
  const gone = [0, 0, 0];
  const loop = async (at: number): Promise<void> => {
    for (; gone[at]! < 100; gone[at]! += 1) {
      await slicer.next();
      time.nowMs += 2;
      expect(Math.max(...gone) - Math.min(...gone)).toBeLessThan(20);
    }
  };
  const ended = Promise.all(gone.map((_, at) => loop(at)));
  await time.advance(10_000);
  await ended;
  expect(longestMs()).toBeLessThan(50);
});

test('hundreds of loops with short steps do not wait for a tick each', async () => {
  let [nowMs, gone, ticks] = [0, 0, 0];
  let soon: (() => void)[] = [];
  const never = (): never => expect.unreachable();
  const timers = { after: never, every: never, soon: (fn: () => void) => void soon.push(fn) };
  const slicer = new TimeSlicer({ clock: { nowMs: () => nowMs, monotonicMs: () => nowMs }, timers });
  slicer.next();
  nowMs = 1_000;
  for (let loop = 0; loop < 200; loop += 1) void slicer.next()?.then(() => (gone += 1));
  // As Node.js does it: what was scheduled before is called in one tick.
  for (; gone < 200; ticks += 1) {
    const now = soon;
    soon = [];
    for (const fn of now) {
      fn();
      await new Promise((resolve) => setImmediate(resolve));
    }
  }
  expect(ticks).toBeLessThan(10);
});
