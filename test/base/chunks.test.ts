import { expect, test } from 'vitest';
import { sortedInChunks } from '../../src/base/chunks.ts';
import { Prng } from '../raft/support/prng.ts';

test.each([0, 1, 5_000, 12_345, 60_000])('%i items are sorted as at once, and equal ones keep their order', (count) => {
  const random = new Prng(count);
  const items = Array.from({ length: count }, (_, order) => ({ key: random.below(1 + count / 3), order }));
  const byKey = (a: { key: number }, b: { key: number }): number => a.key - b.key;
  for (const given of [items, items.toSorted(byKey)]) {
    const work = sortedInChunks(given, byKey);
    let pieces = 1;
    let piece = work.next();
    for (; piece.done !== true; piece = work.next()) pieces += 1;
    expect(piece.value).toEqual(given.toSorted(byKey));
    expect(pieces).toBeGreaterThanOrEqual(count / 5_000);
  }
});
