import { expect, test } from 'vitest';
import { usedFraction } from '../../src/base/shares.ts';

test('the first party gets the whole limit, and each later one a fifth of what the one before got', () => {
  let total = 0;
  const taken = Array.from({ length: 4 }, () => {
    const before = total;
    while (usedFraction(total - before, total, 1_000) < 1) total += 1;
    return total - before;
  });
  expect(taken).toEqual([1_000, 200, 40, 8]);
});
