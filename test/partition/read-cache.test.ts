import { expect, test } from 'vitest';
import { type BatchRange, ReadCache } from '../../src/partition/state/read-cache.ts';

const rangeOf = (baseOffset: number, count = 1): BatchRange => ({ baseOffset, nextOffset: baseOffset + count });

test('finds an item by any offset of its batch, in its own log only', () => {
  const cache = new ReadCache(100_000);
  const [one, other] = [{ rewrites: 0 }, { rewrites: 0 }];
  const [early, late] = [rangeOf(7, 2), rangeOf(10)];
  cache.add(one, late, 100);
  cache.add(one, early, 100);
  const found = [6, 7, 8, 9, 10, 11].map((offset) => cache.get(one, offset));
  expect(found).toEqual([undefined, early, early, undefined, late, undefined]);
  expect(cache.get(other, 7)).toBeUndefined();
});

test('returns nothing that was read before the log lost records', () => {
  const cache = new ReadCache(100_000);
  const log = { rewrites: 0 };
  cache.add(log, rangeOf(7), 100);
  log.rewrites += 1;
  expect(cache.get(log, 7)).toBeUndefined();
});

test('keeps what is read again, and evicts the oldest of the rest', () => {
  const cache = new ReadCache(40_000);
  const [one, other] = [{ rewrites: 0 }, { rewrites: 0 }];
  cache.add(one, rangeOf(0), 1_000);
  cache.add(one, rangeOf(1), 1_000);
  for (let offset = 0; offset < 1_000; offset += 1) {
    cache.add(other, rangeOf(offset), 1_000);
    expect(cache.get(one, 0)).toEqual(rangeOf(0));
  }
  expect(cache.get(one, 1)).toBeUndefined();
  const kept = Array.from({ length: 1_000 }, (_, offset) => offset).filter((offset) => cache.get(other, offset));
  expect(kept).toEqual(Array.from({ length: 25 }, (_, at) => 975 + at));
});

test('keeps the successor of a removed item when that one is evicted', () => {
  const cache = new ReadCache(4_000);
  const log = { rewrites: 0 };
  const [outdated, current] = [rangeOf(0), rangeOf(0)];
  cache.add(log, outdated, 1_000);
  cache.remove(log, outdated);
  cache.add(log, current, 1_000);
  cache.add(log, rangeOf(1), 1_000);
  expect(cache.get(log, 0)).toBe(current);
});
