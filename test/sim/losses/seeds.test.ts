// @module-tag slow
import { expect, test } from 'vitest';
import { amount, firstSeed } from '../../support/amount.ts';
import { replayCommand, runSeed } from '../run-seed.ts';

const TRIED = 12;
const EFFECTS = [
  'proven loss',
  'unproven loss',
  'accepted while stopped',
  'topic forgotten',
  'cursor forked by timeline',
  'records only in the archive',
];

test('groups of one and two replicas report every proven loss, and continue', async () => {
  const from = firstSeed(1, TRIED);
  const effects = new Set<string>();
  for (let seed = from; seed < from + amount(TRIED, 400); seed += 1) {
    const options = { seed, losses: true };
    const outcome = await runSeed(options);
    if (outcome.kind !== 'ok') throw new Error(replayCommand(options), { cause: outcome.error });
    for (const effect of Object.keys(outcome.report.effects)) effects.add(effect);
  }
  expect([...effects]).toEqual(expect.arrayContaining(EFFECTS));
});

test('a seed with losses has the same history when it runs again', async () => {
  expect(await runSeed({ seed: 1, losses: true })).toEqual(await runSeed({ seed: 1, losses: true }));
});
