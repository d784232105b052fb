/** The gate's seeds find mutants that only a rare workload or fault exposes. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import { GATE_SEEDS, MUTANT_SEEDS } from '../gate-seeds.ts';
import { Plan } from '../plan.ts';
import { MUTANTS } from './all.ts';
import { MutantSimulator } from './simulate-mutant.ts';

let simulator: MutantSimulator;

beforeAll(() => {
  simulator = new MutantSimulator(process.cwd());
});
afterAll(() => simulator.close());

test.each([
  ['late-votes-discarded', 'lasting-slow-disks'],
  ['slow-slot-forgotten', 'slow-rates'],
  ['held-job-names-no-blocker', 'held-jobs'],
])("%s is found by one of the gate's seeds with %s", async (id, kind) => {
  const mutant = MUTANTS.find((each) => each.id === id)!;
  const onRealFailure = (seed: number, failure: string): never => expect.unreachable(`seed ${seed}: ${failure}`);
  expect(GATE_SEEDS).toEqual(expect.arrayContaining([...MUTANT_SEEDS]));
  for (const seed of GATE_SEEDS.filter((seed) => new Plan({ seed }).kinds.includes(kind))) {
    const limits = { firstSeed: seed, seeds: 1, minutes: 1 };
    if ((await simulator.simulate(mutant, limits, onRealFailure)).kind === 'found') return;
  }
  expect.unreachable(
    `Add the seed that \`npm run mutants -- --only ${id} --with ${kind}\` finds to both lists of gate-seeds.ts`,
  );
});
