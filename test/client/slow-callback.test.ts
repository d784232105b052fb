import { expect, test } from 'vitest';
import type { Timers } from '../../src/base/env.ts';
import { warnIfSlow } from '../../src/client/callbacks/slow-callback.ts';
import { SimTime } from '../../src/testing/sim-time.ts';

test('only a callback that is pending for a minute causes a warning, and only one', async () => {
  const time = new SimTime();
  const lines: string[] = [];
  const timers = { every: (periodMs, fn) => time.add(periodMs, periodMs, fn) } as Timers;
  const platform = { timers, warn: (line: string) => void lines.push(line) };
  expect(warnIfSlow(platform, 'a value', 1)).toBe(1);
  expect(await warnIfSlow(platform, 'a success', Promise.resolve(2))).toBe(2);
  await expect(warnIfSlow(platform, 'a failure', Promise.reject(new Error('no')))).rejects.toThrow('no');
  void warnIfSlow(platform, 'onGained', new Promise(() => undefined));
  await time.advance(59_000);
  expect(lines).toEqual([]);
  await time.advance(600_000);
  expect(lines).toEqual(['logdrive: Still waiting after 60 s for onGained.']);
});
