// @module-tag slow
import { expect, test } from 'vitest';
import { pairCoverage } from './coverage.ts';
import { GATE_SEEDS, PAIR_SEEDS } from './gate-seeds.ts';
import { regressionSeeds } from './regression-seeds.ts';
import { testRegressions, testSeeds } from './seeds.ts';

test("the gate's seeds have three quarters of the pairs of a workload and another kind", () => {
  expect(pairCoverage(GATE_SEEDS), 'PAIR_SEEDS in gate-seeds.ts needs more seeds').toBeGreaterThanOrEqual(0.75);
});

testSeeds('the seeds for more pairs', PAIR_SEEDS);
testRegressions(regressionSeeds('gate'));
