import { existsSync, readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { type RegressionSeed, readSeeds, SEEDS } from './regression-seeds.ts';

/** Titles are also found in the rows of `test.each`, so any string that begins with the title counts. */
function exists({ file, title }: RegressionSeed['directedTest']): boolean {
  if (!/^test\/(?!sim\/).*\.test\.ts$/.test(file) || !existsSync(file)) return false;
  const source = readFileSync(file, 'utf8');
  return ["'", '"', '`'].some((quote) => source.includes(quote + title));
}

test('every regression seed names a directed test that exists', () => {
  const named = readSeeds(SEEDS).map(({ directedTest }) => directedTest);
  expect(named.length).toBeGreaterThan(0);
  expect(
    named.filter((one) => !exists(one)),
    `If a test was renamed or moved, update its line in ${SEEDS}`,
  ).toEqual([]);
});
