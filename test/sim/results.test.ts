import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { expectPart } from '../support/document-part.ts';
import { LEDGER, type LedgerLine, NO_TALLY, readLedger, recordRun } from './ledger.ts';
import { readSeeds, SEEDS } from './regression-seeds.ts';
import { totalsText } from './results.ts';

const DOCUMENT = 'test/sim/results.md';

test('results.md shows the totals of the ledger', () => {
  const part = { document: DOCUMENT, name: 'totals', writer: 'test/sim/results.ts' };
  expectPart(part, totalsText(readLedger(LEDGER)));
});

test('results.md lists every failed seed as an open failure', () => {
  const text = readFileSync(DOCUMENT, 'utf8');
  const failed = readLedger(LEDGER).flatMap(({ failedSeeds }) => failedSeeds);
  const missing = failed.filter((seed) => !text.includes(`\n- Seed ${seed}: `));
  expect(missing, `${DOCUMENT} needs a line "- Seed N: " with the failure`).toEqual([]);
});

test('a run replaces those of other commits, and an earlier one of the same seeds', () => {
  const folder = mkdtempSync(join(tmpdir(), 'logdrive-ledger-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const path = join(folder, 'ledger.jsonl');
  const first: LedgerLine = { ...NO_TALLY, commit: 'new', from: 1, flags: '', failedSeeds: [] };
  const [regions, repeated] = [
    { ...first, flags: '--regions' },
    { ...first, failedSeeds: [7] },
  ];
  for (const run of [{ ...first, commit: 'old', from: 9 }, first, regions, repeated]) recordRun(path, run);
  expect(readLedger(path)).toEqual([regions, repeated]);
  expect(totalsText(readLedger(path))).toContain('| new | 1 | none | 0 | 7 |');
});

test('seeds.txt can be read', () => {
  expect(readSeeds(SEEDS).length).toBeGreaterThan(0);
});
