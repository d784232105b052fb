import { expect, test } from 'vitest';
import { Meter } from '../../../src/features/queues/leader/meter.ts';

test('counts what happened in the last seconds, and forgets what was before', () => {
  const meter = new Meter(0);
  expect(meter.perSecond(0)).toBe(0);
  for (let second = 1; second <= 30; second++) {
    meter.add(40);
    meter.tick(1_000 * second);
    expect(meter.perSecond(1_000 * second)).toBe(40);
  }
  for (let second = 31; second <= 42; second++) meter.tick(1_000 * second);
  expect(meter.perSecond(42_000)).toBe(0);
});
