import { expect, test } from 'vitest';
import { MEASURED, TIMING } from './measured.ts';

const attempts = { timing: 0, other: 0 };

test('a measurement of time is retried', MEASURED, () => {
  expect(++attempts.timing, TIMING).toBe(2);
});

test.fails('any other failure is final', MEASURED, () => {
  expect(++attempts.other).toBe(2);
});
