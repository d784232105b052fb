import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { MUTANTS, TESTED_MUTANTS } from './all.ts';
import { type Finding, LEDGER, readLedger, record, summaryOf, unrecorded } from './ledger.ts';

const commit = 'a1b2c3d';
const bySeeds: Finding[] = MUTANTS.map(({ id }) => ({ id, foundBy: 'safety', seed: 1, commit }));
const byTests: Finding[] = TESTED_MUTANTS.map(({ id, test }) => ({ id, foundBy: test, commit }));

test('every mutant has a recorded finding', () => {
  const ids = unrecorded(readLedger(LEDGER));
  expect(ids, `To record a finding: npm run mutants -- --record --only ${ids.join(',')}`).toEqual([]);
});

test('the ledger has at most one line per mutant, and no other line', () => {
  const existing = new Set([...MUTANTS, ...TESTED_MUTANTS].map(({ id }) => id));
  const surplus = readLedger(LEDGER).filter(({ id }) => !existing.delete(id));
  expect(surplus, `Delete these lines from ${LEDGER}`).toEqual([]);
});

test('a finding counts only if it comes from a seed, or from the test file that its mutant names', () => {
  const [simulated, tested] = [bySeeds[0]!, byTests[0]!];
  const others = [...bySeeds.slice(1), ...byTests.slice(1)];
  const outdated = [simulated, tested].map(({ id }) => ({ id, foundBy: 'test/other.test.ts', commit }));

  expect(unrecorded([...others, simulated, tested])).toEqual([]);
  expect(unrecorded(others)).toEqual([simulated.id, tested.id]);
  expect(unrecorded([...others, ...outdated])).toEqual([simulated.id, tested.id]);
});

test('recording replaces the line of a mutant, keeps the order of the list, and drops removed mutants', () => {
  const folder = mkdtempSync(join(tmpdir(), 'logdrive-ledger-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const file = join(folder, 'ledger.jsonl');
  writeFileSync(file, `${JSON.stringify({ id: 'removed', foundBy: 'crash', seed: 2, commit })}\n`);
  const again = { ...bySeeds[0]!, seed: 7 };

  for (const finding of [byTests[0]!, bySeeds[0]!, bySeeds[1]!, again]) record(file, finding);

  expect(readLedger(file)).toEqual([again, bySeeds[1], byTests[0]]);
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
