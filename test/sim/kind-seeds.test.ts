// @module-tag slow
import { expect, test } from 'vitest';
import { missingKinds } from './coverage.ts';
import { FAULTS } from './faults/all.ts';
import { LASTING_FAULTS } from './faults/lasting-faults.ts';
import { KIND_SEEDS } from './gate-seeds.ts';
import { testSeeds } from './seeds.ts';

test("the gate's seeds have every workload, fault and setting", () => {
  expect(missingKinds(KIND_SEEDS), 'KIND_SEEDS in gate-seeds.ts needs a seed with these kinds').toEqual([]);
});

// A seed can draw a fault that then finds no target.
const faults = [...FAULTS, ...LASTING_FAULTS].map(({ name }) => name);
testSeeds('the seeds with every kind', KIND_SEEDS, faults);
