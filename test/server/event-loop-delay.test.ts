/** Any number of scrapers see the longest delay of the last minute, and an idle process has none. */
import { expect, test } from 'vitest';
import { EventLoopDelay } from '../../src/server/event-loop-delay.ts';
import { HandTimers } from './support/world.ts';

test('the longest delay is shown for a minute, however often it is read', () => {
  const timers = new HandTimers();
  const delay = new EventLoopDelay(timers);
  delay.record(2_000);
  for (let second = 0; second < 60; second++) {
    expect(delay.longestSeconds).toBe(2);
    delay.record(0);
    timers.advance(1_000);
  }
  timers.advance(10_000);
  expect(delay.longestSeconds).toBe(0);
});

test('a tick that comes early is no delay', () => {
  const delay = new EventLoopDelay(new HandTimers());
  delay.record(-0.1);
  expect(delay.longestSeconds).toBe(0);
});

test('leaves no timer behind when it is closed', () => {
  const timers = new HandTimers();
  const delay = new EventLoopDelay(timers);
  delay.record(1_000);
  delay.close();
  timers.advance(120_000);
  expect(delay.longestSeconds).toBe(1);
});
