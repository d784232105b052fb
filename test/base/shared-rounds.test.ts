import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { SharedRounds } from '../../src/base/shared-rounds.ts';

/** A query that takes 10 ms, and returns the number of its round. */
function counting(failingRound?: number): () => Promise<number> {
  let count = 0;
  return async () => {
    const round = ++count;
    await sleep(10);
    if (round === failingRound) throw new Error('failed');
    return round;
  };
}

test('callers share the first round that begins after their call', async () => {
  const [rounds, query] = [new SharedRounds<string, number>(), counting()];
  const joined = [rounds.join('a', query), rounds.join('a', query), rounds.join('a', query)];
  await sleep(15);
  joined.push(rounds.join('a', query), rounds.join('a', query));
  expect(await Promise.all(joined)).toEqual([1, 2, 2, 3, 3]);
  expect(await rounds.join('a', query)).toBe(4);
});

test('a round neither fails the next round nor delays another key', async () => {
  const [rounds, query] = [new SharedRounds<string, number>(), counting(1)];
  const [failing, next, other] = [rounds.join('a', query), rounds.join('a', query), rounds.join('b', query)];
  await expect(failing).rejects.toThrow('failed');
  expect([await other, await next]).toEqual([2, 3]);
});
