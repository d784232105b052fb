import { expect, test } from 'vitest';
import { merged } from '../../src/console/series.ts';

const nodes = [{ series: { appendP99Ms: [4, 1, null] } }, { series: { appendP99Ms: [7, null] } }, { series: {} }];

test('the points of all nodes are joined, the latest with the latest', () => {
  expect(merged(nodes, 'appendP99Ms', Math.max)).toEqual([4, 7, null]);
  expect(merged(nodes, 'appendP99Ms', (a, b) => a + b)).toEqual([4, 8, null]);
  expect(merged([], 'appendP99Ms', Math.max)).toEqual([]);
});
