/** The part of the comparison with Redis that runs in the gate. */
// @module-tag slow
import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { DIFFERENCES } from './differences.ts';
import { compareSeed, GATE_SEEDS } from './sequences.ts';
import { startSides } from './sides.ts';

test('each known difference has its row in the manual', () => {
  const lines = readFileSync('docs/bullmq.md', 'utf8').replaceAll(/\n +/g, ' ').split('\n');
  const titleOf = (line: string): string => line.split(/\||\*\*/)[1] ?? '';
  const missing = DIFFERENCES.map(({ row }) => row).filter(
    ([area, words]) => !lines.some((line) => titleOf(line).includes(area) && line.includes(words)),
  );
  expect(missing).toEqual([]);
});

test.for(GATE_SEEDS)('seed %i: calls have the same effects as on Redis', async (seed, context) => {
  await compareSeed(await startSides(context), seed);
});
