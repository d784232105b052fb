/** results.md shows what the ledger holds, and explains every run that was not good. */
import { readFileSync } from 'node:fs';
import { describe, expect, test } from 'vitest';
import type { LabReport } from '../../src/tools/crash-lab/report.ts';
import { expectPart } from '../support/document-part.ts';
import { LEDGER, readLedger, resultOf, troublesOf } from './ledger.ts';
import { runsText } from './results.ts';

const DOCUMENT = 'test/crash-lab/results.md';

const GOOD: LabReport = {
  commit: 'abc1234',
  machine: 'a machine',
  seed: 1,
  minutes: 1,
  episodes: 1,
  acked: 9,
  delivered: 9,
  events: { kill: 3 },
  runs: { 'SIGKILL of the leader': 3 },
  notRun: {},
  recoveredMs: { median: 1, most: 2 },
  anomalies: [],
  vacuous: [],
  failures: [],
};

describe('the results of the lab', () => {
  test('show the runs of the ledger', () => {
    const part = { document: DOCUMENT, name: 'runs', writer: 'test/crash-lab/results.ts' };
    expectPart(part, runsText(readLedger(LEDGER)));
  });

  test('explain every seed that was not good', () => {
    const explained = [...readFileSync(DOCUMENT, 'utf8').matchAll(/^- Seed (\d+): /gm)].map(([, seed]) => seed);
    const missing = readLedger(LEDGER)
      .flatMap(troublesOf)
      .filter((line) => !explained.includes(/^seed (\d+)/.exec(line)?.[1]));
    expect(missing, `${DOCUMENT} needs a line "- Seed N: " with the cause`).toEqual([]);
  });

  test('do not show a bad run as a good one', () => {
    const bad = { ...GOOD, commit: 'bad1234', anomalies: ['seed 4: an acknowledged record is lost'] };
    const text = runsText([GOOD, bad]);
    expect(text).toMatch(/\| abc1234 .* every promise was kept \|/);
    expect(text).toMatch(/\| bad1234 .* \*\*not good\*\*: 1 broken promises, 0 failed clusters, 0 faults without/);
    expect(text).toContain('18 records; 1 records were lost');
    expect(resultOf('SIGKILL of the leader', [GOOD, bad])).toEqual({ runs: 6, troubles: 1 });
    expect(resultOf('SIGKILL of a follower', [GOOD, bad])).toEqual({ runs: 0, troubles: 0 });
  });

  test('count a failure for the fault that caused it', () => {
    const failed = { ...GOOD, failures: ['seed 4 (ext4) failed at SIGKILL of the leader: not ready'] };
    expect(resultOf('SIGKILL of the leader', [failed])).toEqual({ runs: 3, troubles: 1 });
    expect(resultOf('SIGKILL of a follower', [failed])).toEqual({ runs: 0, troubles: 0 });
  });
});
