import { expect, test } from 'vitest';
import { MEASURED, TIMING } from '../support/measured.ts';
import { longTurns } from './support/long-turns.ts';

test('no tick takes more than 50 ms with a million records, and many keys, streams, jobs, groups and locks', {
  ...MEASURED,
  timeout: 900_000,
}, async () => {
  const amounts = {
    nodes: 3,
    records: 1_000_000,
    groups: 500,
    topics: 200,
    locks: 500,
    later: 20_000,
    loadMs: 10_000,
  };
  expect(await longTurns(amounts), TIMING).toEqual([]);
});
