import { expect, test } from 'vitest';
import { MEASURED, TIMING } from '../support/measured.ts';
import { longTurns } from './support/long-turns.ts';

test('no tick of the event loop takes more than 50 ms of processor time', {
  ...MEASURED,
  timeout: 180_000,
}, async () => {
  const amounts = { nodes: 1, records: 40_000, groups: 20, topics: 5, locks: 20, later: 0, loadMs: 500 };
  expect(await longTurns(amounts), TIMING).toEqual([]);
});
