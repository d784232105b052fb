import { describe, expect, test } from 'vitest';
import { checkHistory, encodeHistory, RULES } from '../../../src/tools/crash-lab/history/index.ts';
import { BAD_HISTORIES } from './bad-histories.ts';
import { decodeHistory } from './decode-history.ts';

const namesOf = (events: Parameters<typeof checkHistory>[0]): string[] => [
  ...new Set(checkHistory(events).anomalies.map(({ name }) => name)),
];

describe('the history checker', () => {
  test.each(BAD_HISTORIES)(
    'reports only $anomaly, and accepts the corrected history ($#)',
    ({ anomaly, bad, good }) => {
      expect(namesOf(bad)).toEqual([anomaly]);
      expect(checkHistory(good).anomalies).toEqual([]);
    },
  );

  test('has an invalid history and a unique name for each rule', () => {
    const names = RULES.map(({ name }) => name);
    expect(new Set(names).size).toBe(names.length);
    expect([...new Set(BAD_HISTORIES.map(({ anomaly }) => anomaly))].sort()).toEqual([...names].sort());
  });

  test('gives the same result after a history is written to a file and read back', () => {
    for (const { bad } of BAD_HISTORIES) {
      const again = decodeHistory(encodeHistory(bad));
      expect(again).toEqual(bad);
      expect(checkHistory(again)).toEqual(checkHistory(bad));
    }
  });
});
