/** Simulated time that continues by itself, and that tests advance. */
import { expect, test } from 'vitest';
import { LiveTime } from '../../src/testing/live-time.ts';

test('time continues while a condition waits for a timer, such as a request to a busy broker', async () => {
  const time = new LiveTime();
  const beganMs = time.nowMs;
  await time.until(() => new Promise((resolve) => time.add(50, undefined, () => resolve(true))), 'the timer has run');
  expect(time.nowMs - beganMs).toBeGreaterThanOrEqual(50);
  time.stop();
});

test('a condition that never answers ends after a simulated minute', async () => {
  const time = new LiveTime();
  await expect(time.until(() => new Promise(() => undefined), 'never')).rejects.toThrow('until never');
  time.stop();
});
