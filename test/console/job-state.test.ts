import { expect, test } from 'vitest';
import type { JobDetails } from '../../src/client/index.ts';
import { isSleeping, wasRetriedAfter } from '../../src/console/job-state.ts';

test('a job sleeps only until its sleep has ended', () => {
  const sleep = { kind: 'sleep', name: 'nap', timeMs: 0, untilMs: 1_000 } as const;
  expect(isSleeping({ steps: [sleep], dueMs: 1_000 })).toBe(true);
  expect(isSleeping({ steps: [sleep, { ...sleep, end: 'elapsed' }], dueMs: 2_000 })).toBe(false);
  expect(isSleeping({ steps: [sleep, { ...sleep, name: 'other', end: 'elapsed' }], dueMs: 1_000 })).toBe(true);
});

test.each([
  ['dead', 2, 15, [false, true, false, false]],
  ['postponed', 2, 15, [false, true, false, false]],
  ['running', 3, 50, [false, true, false, false]],
  ['waiting', 0, undefined, [false, true, false, true]],
  ['running', 2, 50, [false, true, false, true]],
])('the attempts of a %s job with %d deliveries show its retries', (state, deliveries, startedMs, expected) => {
  const attempts = [1, 2, 1, 2].map((delivery, at) => ({ delivery, timeMs: 10 * at }));
  const job = { state, deliveries, startedMs, attempts } as unknown as JobDetails;
  expect(attempts.map((_, at) => wasRetriedAfter(job, at))).toEqual(expected);
});
