import { execFileSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { ROOT } from '../../house/sources.ts';
import { hasReleased } from '../../support/released.ts';
import { MUTANTS, TESTED_MUTANTS } from './all.ts';
import { asUnverified, parseResults, RESULTS_FILE, type Row, renderResults, summaryOf, tallyText } from './results.ts';

const rows: Row[] = [
  ...MUTANTS.map(({ id }, at) => ({
    id,
    foundBy: at === 3 ? undefined : 'judge: lost-write',
    seed: at + 1,
    at: 'a1b2c3d',
  })),
  ...TESTED_MUTANTS.map(({ id, test }) => ({ id, foundBy: test, seed: 0, at: 'a1b2c3d+' })),
];

/** A rebase takes commits out of the history. A shallow clone cannot tell. */
function withKnownCommits(recorded: Row[]): Row[] {
  if (!hasReleased) return recorded;
  const history = `\n${execFileSync('git', ['rev-list', 'HEAD'], { encoding: 'utf8', maxBuffer: 2 ** 28 })}`;
  return recorded.map((row) => (history.includes(`\n${row.at.replace('+', '')}`) ? row : asUnverified(row)));
}

describe('the results', () => {
  test('are read back as they were written, also for mutants that nothing found', () => {
    expect(parseResults(renderResults(rows))).toEqual(rows);
    // The first mutant was never run.
    expect(parseResults(renderResults(rows.slice(1)))).toEqual(rows.slice(1));
  });

  test('tell a mutant that was not found from one that was not run', () => {
    expect(tallyText(MUTANTS.slice(0, 5), rows.slice(2))).toBe('5 mutants: 2 found, 1 not found, 2 not run');
    const page = renderResults(rows.slice(1));
    expect(page).toContain(`${MUTANTS[0]!.mistake} | **not run** | - | - |`);
    expect(page).toContain(`${MUTANTS[3]!.mistake} | **not found** in 4 seeds | - | a1b2c3d |`);
  });

  test('count a run at an unknown commit as not run, and keep the seed that found the mutant', () => {
    const unverified = parseResults(renderResults(rows.slice(2, 4).map(asUnverified)));
    expect(tallyText(MUTANTS.slice(2, 4), unverified)).toBe('2 mutants: 0 found, 0 not found, 2 not run');
    expect(unverified.map(({ seed }) => seed)).toEqual([3, 0]);
  });

  test.each([
    [
      'safety: Error: 2 broken promises:\nlost-write in t/0: a is nowhere\nduplicate in t/0: b\nlost-write in u/0: c',
      'judge: lost-write, duplicate',
    ],
    ['crash: AssertionError: commit 3 | 4\nmore', 'crash'],
  ])('summarize a failure: %j', (failure, summary) => {
    expect(summaryOf(failure)).toBe(summary);
  });

  test(`in ${RESULTS_FILE} list the mutants that exist, and only commits of the history`, () => {
    const file = join(ROOT, RESULTS_FILE);
    const text = readFileSync(file, 'utf8');
    const due = renderResults(withKnownCommits(parseResults(text)));
    if (process.env.UPDATE_DOCS === '1') writeFileSync(file, due);
    else expect(text, 'UPDATE_DOCS=1 brings the page up to date').toBe(due);
  });
});
