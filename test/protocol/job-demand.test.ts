import { expect, test } from 'vitest';
import { withinBudget } from '../../src/protocol/leases.ts';

test.each([
  [12, { recordsMax: 10, ahead: 6 }],
  [7, { recordsMax: 7, ahead: 3 }],
  [3, { recordsMax: 3, ahead: 0 }],
  [-1, { recordsMax: 0, ahead: 0 }],
])('a budget of %i jobs cuts prefetching before free handlers', (budget, expected) => {
  expect(withinBudget({ recordsMax: 10, ahead: 6 }, budget)).toEqual(expected);
});
