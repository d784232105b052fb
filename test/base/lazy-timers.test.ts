import { expect, test, vi } from 'vitest';
import { LazyTimers } from '../../src/base/lazy-timers.ts';
import { seededRandom } from '../broker/support/sim-env.ts';
import { handWorld } from '../server/support/world.ts';

test('each timer fires once at its time, unless it was cancelled before', () => {
  const { env, time } = handWorld();
  const timers = new LazyTimers(env);
  const random = seededRandom(1);
  const below = (max: number): number => Math.floor(random() * max);
  const [expected, fired] = [[] as string[], [] as string[]];
  for (let id = 0; id < 500; id++) {
    const [delayMs, cancelMs] = [2 + 2 * below(400), 1 + 2 * below(400)];
    const dueMs = time.monotonicMs() + delayMs;
    const timer = timers.at(dueMs, () => fired.push(`${id} at ${time.monotonicMs()}`));
    time.after(cancelMs, () => timer.cancel());
    if (delayMs < cancelMs) expected.push(`${id} at ${dueMs}`);
    time.advance(below(60));
  }
  time.advance(1_000);
  expect(fired.sort()).toEqual(expected.sort());
});

test('timers that are cancelled soon share one real timer', () => {
  const { env, time } = handWorld();
  const after = vi.spyOn(time, 'after');
  const timers = new LazyTimers(env);
  for (let count = 0; count < 100; count++) timers.at(time.monotonicMs() + 5_000, expect.unreachable).cancel();
  time.advance(10_000);
  expect(after).toHaveBeenCalledOnce();
});
