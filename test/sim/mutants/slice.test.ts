import { expect, test } from 'vitest';
import { sliceOfDay } from './slice.ts';

const items = Array.from({ length: 100 }, (_, at) => at);

test.each([1, 7, 100, 101])('slices of %i have every item once, also across the end of a year', (size) => {
  const slices = Array.from({ length: Math.ceil(items.length / size) }, (_, day) =>
    sliceOfDay(items, size, Date.UTC(2026, 11, 28 + day, day % 24)),
  );
  expect(slices.flat().sort((a, b) => a - b)).toEqual(items);
  expect(slices.filter(({ length }) => length === 0 || length > size)).toEqual([]);
});
