import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { MUTANTS } from './all.ts';
import { type Finding, LEDGER, readLedger, record, summaryOf } from './ledger.ts';

const commit = 'a1b2c3d';
const findings: Finding[] = MUTANTS.map(({ id }) => ({ id, foundBy: 'safety', seed: 1, commit }));

test('every mutant has a recorded finding', () => {
  const recorded = new Set(readLedger(LEDGER).map(({ id }) => id));
  const ids = MUTANTS.map(({ id }) => id).filter((id) => !recorded.has(id));
  expect(ids, `To record a finding: npm run mutants -- --record --only ${ids.join(',')}`).toEqual([]);
});

test('the ledger has at most one line per mutant, and no other line', () => {
  const existing = new Set(MUTANTS.map(({ id }) => id));
  const surplus = readLedger(LEDGER).filter(({ id }) => !existing.delete(id));
  expect(surplus, `Delete these lines from ${LEDGER}`).toEqual([]);
});

test('recording replaces the line of a mutant, keeps the order of the list, and drops removed mutants', () => {
  const folder = mkdtempSync(join(tmpdir(), 'logdrive-ledger-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const file = join(folder, 'ledger.jsonl');
  writeFileSync(file, `${JSON.stringify({ id: 'removed', foundBy: 'crash', seed: 2, commit })}\n`);
  const again = { ...findings[0]!, seed: 7 };

  for (const finding of [findings[2]!, findings[0]!, findings[1]!, again]) record(file, finding);

  expect(readLedger(file)).toEqual([again, findings[1], findings[2]]);
});

test.each([
  [
    'safety: Error: 2 broken promises:\nlost-write in t/0: a is nowhere\nduplicate in t/0: b\nlost-write in u/0: c',
    'judge: lost-write, duplicate',
  ],
  ['crash: AssertionError: commit 3 | 4\nmore', 'crash'],
])('a failure is summarized: %j', (failure, summary) => {
  expect(summaryOf(failure)).toBe(summary);
});
