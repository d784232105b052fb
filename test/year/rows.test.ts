/** The count of rows, on which the tests of a year rely. */
import { expect, test } from 'vitest';
import { ProducerRows } from '../../src/partition/state/producer-rows.ts';
import { countRows } from './support/rows.ts';

/** Counts a table whose producers have windows of these lengths, oldest first. */
function countWith(lengths: readonly number[]): Record<string, number> {
  const rows = new ProducerRows();
  for (const [at, length] of lengths.entries()) {
    rows.put({ id: `p${at}`, epoch: 0, nextSequence: 0, lastAppendTimeMs: 0, batches: Array(length).fill(0) });
  }
  return Object.fromEntries(countRows([rows], () => false));
}

test('every producer counts with its window, whichever has appended last', () => {
  expect(countWith([6, 12, 30])).toEqual(countWith([30, 6, 12]));
  expect(countWith([6, 12, 30])).toEqual({ root: 3 + 48 });
});
