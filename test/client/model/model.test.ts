/** The log's client against a model of its manual. TEST_SEED and TEST_SCALE choose other seeds. */
// @module-tag slow
import { expect, test } from 'vitest';
import {
  BATCH_OPTIONS,
  GROUP_SUBSCRIBE_OPTIONS,
  RUN_OPTIONS,
  SUBSCRIBE_OPTIONS,
} from '../../../src/client/consumer/subscription.ts';
import { amount, firstSeed } from '../../support/amount.ts';
import { reseed } from '../../support/virtual/install.ts';
import { runSeed } from './scenario.ts';

const GATE_SEEDS = 30;
const seeds = Array.from({ length: amount(GATE_SEEDS, 2_000) }, (_, at) => firstSeed(1, GATE_SEEDS) + at);
const drawn = new Set<string>();

test.each(seeds)('the client follows the model with seed %i', async (seed) => {
  reseed(`${seed}`);
  const history = await runSeed(seed, (call, options) => {
    for (const name of Object.keys(options)) drawn.add(`${call}: ${name}`);
    return options;
  });
  if (history !== undefined) expect.fail(history);
});

test('the seeds have drawn every option', () => {
  const calls = {
    subscribe: SUBSCRIBE_OPTIONS,
    'subscribe in a group': GROUP_SUBSCRIBE_OPTIONS,
    batches: BATCH_OPTIONS,
    run: RUN_OPTIONS,
  };
  const all = Object.entries(calls).flatMap(([call, names]) => Object.keys(names).map((name) => `${call}: ${name}`));
  expect(all.filter((option) => !drawn.has(option))).toEqual([]);
});
