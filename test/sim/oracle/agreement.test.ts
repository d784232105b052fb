// @module-tag slow
import { describe, expect, test } from 'vitest';
import {
  checkHistory,
  describeAnomalies,
  encodeHistory,
  type HistoryEvent,
} from '../../../src/tools/crash-lab/history/index.ts';
import { Prng } from '../../raft/support/prng.ts';
import { goodHistory, mutatedHistory } from './random-history.ts';
import { isExplained } from './search.ts';

const GOOD = 1_500;
const MUTATED = 4_000;

function compare(seed: number, history: readonly HistoryEvent[]): boolean {
  const found = describeAnomalies(checkHistory(history).anomalies);
  const isGood = isExplained(history);
  if ((found === '') === isGood) return isGood;
  throw new Error(`seed ${seed}: the search finds it ${isGood ? 'good' : 'bad'}\n${encodeHistory(history)}${found}`);
}

describe('the history checker and a brute-force search', () => {
  test('accept the histories of a correct log', () => {
    for (let seed = 1; seed <= GOOD; seed += 1) expect(compare(seed, goodHistory(new Prng(seed)))).toBe(true);
  });

  test('agree on mutated histories of up to twelve calls', () => {
    let bad = 0;
    for (let seed = 1; seed <= MUTATED; seed += 1) if (!compare(seed, mutatedHistory(new Prng(seed)))) bad += 1;
    // Both kinds came up often, or agreeing would mean little.
    expect(bad).toBeGreaterThan(MUTATED * 0.3);
    expect(bad).toBeLessThan(MUTATED * 0.9);
  });
});
