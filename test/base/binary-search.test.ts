import { expect, test } from 'vitest';
import { firstWhere } from '../../src/base/binary-search.ts';

test('finds the first position that passes, or the end, and tests none outside the range', () => {
  for (let first = 0; first <= 12; first += 1) {
    const passes = (position: number): boolean => {
      expect(position >= 3 && position < 10).toBe(true);
      return position >= first;
    };
    expect(firstWhere(3, 10, passes)).toBe(Math.min(Math.max(first, 3), 10));
  }
  expect(firstWhere(2 ** 40, 2 ** 41, (position) => position > 2 ** 40 + 5)).toBe(2 ** 40 + 6);
});
