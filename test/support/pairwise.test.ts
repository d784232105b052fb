import { expect, test } from 'vitest';
import { pairwise } from './pairwise.ts';

const THREE = [1, 2, 3];
const TABLE = THREE.flatMap((a) => THREE.flatMap((b) => THREE.map((c) => ({ a, b, c })))).filter(({ a, b }) => a <= b);

const pairsOf = (rows: typeof TABLE) => new Set(rows.flatMap(({ a, b, c }) => [`${a}${b}-`, `${a}-${c}`, `-${b}${c}`]));

test('the gate runs fewer rows of a table, and these have each of its pairs of values', () => {
  const rows = pairwise(TABLE, false);
  expect(pairsOf(rows)).toEqual(pairsOf(TABLE));
  expect(rows.length).toBeLessThan(TABLE.length * 0.7);
});

test('the long suite runs all rows', () => {
  expect(pairwise(TABLE, true)).toEqual(TABLE);
});

test('a table of one column keeps every value', () => {
  expect(pairwise([[1], [2], [{}], [{}]], false)).toHaveLength(4);
});
