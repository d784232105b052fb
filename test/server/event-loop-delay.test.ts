/** Any number of scrapers see the longest delay of the last minute, and an idle process has none. */
import { expect, test } from 'vitest';
import { EventLoopDelay } from '../../src/server/event-loop-delay.ts';
import { HandTimers } from './support/world.ts';

class Delays {
  max = 0;
  isEnabled = true;

  reset(): void {
    this.max = 0;
  }

  disable(): void {
    this.isEnabled = false;
  }
}

test('the longest delay is shown for a minute, however often it is read', () => {
  const [timers, delays] = [new HandTimers(), new Delays()];
  const delay = new EventLoopDelay(timers, delays);
  delays.max = 2_010e6;
  for (let second = 0; second < 60; second++) {
    expect(delay.longestSeconds).toBeCloseTo(2);
    timers.advance(1_000);
  }
  timers.advance(10_000);
  expect(delay.longestSeconds).toBe(0);
});

test('the pause between two samples is no delay', () => {
  const delays = new Delays();
  const delay = new EventLoopDelay(new HandTimers(), delays);
  delays.max = 10.6e6;
  expect(delay.longestSeconds).toBeCloseTo(0.000_6);
  delays.max = 9.9e6;
  expect(delay.longestSeconds).toBe(0);
});

test('stops measuring once it is closed', () => {
  const [timers, delays] = [new HandTimers(), new Delays()];
  new EventLoopDelay(timers, delays).close();
  delays.max = 1e9;
  timers.advance(60_000);
  expect(delays).toMatchObject({ isEnabled: false, max: 1e9 });
});
