import { expect, test } from 'vitest';
import { cheapCover, pairsOf } from './coverage.ts';

const candidates = [
  { seed: 1, seconds: 9, items: ['kill', 'rare'], pairs: [1, 2, 3] },
  { seed: 2, seconds: 1, items: ['kill'], pairs: [1, 2] },
  { seed: 3, seconds: 1, items: [], pairs: [3] },
];
const choose = (items: string[], kept: number[] = []): number[] =>
  cheapCover(candidates, { items, pairs: 3 }, kept).map(({ seed }) => seed);

test('a pair of two workloads counts once, and one without a workload does not', () => {
  expect(pairsOf(['steps', 'outbox', 'kill', 'cut'])).toHaveLength(5);
  expect(pairsOf(['steps', 'outbox'])).toEqual(pairsOf(['outbox', 'steps']));
});

test('two cheap seeds beat an expensive one', () => expect(choose(['kill'])).toEqual([2, 3]));

test('a redundant seed is dropped, unless it must be kept', () => {
  expect(choose(['kill', 'rare'])).toEqual([1]);
  expect(choose(['kill', 'rare'], [3])).toEqual([3, 1]);
});

test('a goal that cannot be met is named', () => expect(() => choose(['cut'])).toThrow('No seed adds cut.'));
