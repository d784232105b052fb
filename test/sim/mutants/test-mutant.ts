/** Runs the test file of a mutant, which must fail with the mistake and pass without it. */
import { relative } from 'node:path';
import { startVitest } from 'vitest/node';
import { needsRealTime } from '../../support/real-time.ts';
import { type Mutant, patch, type TestedMutant } from './mutant.ts';

/** The test files that have passed without a mutant in this process. */
const PASSED = new Set<string>();

/** Returns the failure that the mutant causes, or undefined if it survives. */
export async function testMutant(root: string, mutant: TestedMutant): Promise<string | undefined> {
  const unchanged = PASSED.has(mutant.test) ? undefined : await failureOf(root, mutant.test, undefined);
  if (unchanged !== undefined) throw new Error(`${mutant.test} fails without ${mutant.id}, too: ${unchanged}`);
  PASSED.add(mutant.test);
  const failure = await failureOf(root, mutant.test, mutant);
  if (failure?.includes('ReferenceError')) throw new Error(`${mutant.id} does not run: ${failure}`);
  return failure;
}

async function failureOf(root: string, test: string, mutant: Mutant | undefined): Promise<string | undefined> {
  const files = new Set(mutant?.edits.map(({ file }) => file));
  const patching = {
    name: 'mutant',
    enforce: 'pre' as const,
    transform(code: string, id: string): string | undefined {
      const file = relative(root, id.split('?')[0]!);
      return files.has(file) ? patch(code, file, mutant) : undefined;
    },
  };
  // As in vitest.config.ts, where the simulator has its own clock.
  const setupFiles = needsRealTime(test) || test.startsWith('test/sim/') ? [] : ['test/support/virtual-time.ts'];
  const options = { root, include: [test], setupFiles, watch: false, bail: 1, strictTags: false, testTimeout: 120_000 };
  const vitest = await startVitest('test', [], { ...options, config: false, reporters: [{}] }, { plugins: [patching] });
  const modules = vitest.state.getTestModules();
  const isPassed = modules.length === 1 && modules.every((module) => module.ok());
  const [failed] = modules.flatMap((module) => [...module.children.allTests('failed')]);
  const [error] = failed?.result().errors ?? modules.flatMap((module) => module.errors());
  await vitest.close();
  return isPassed ? undefined : `${failed?.fullName ?? test}: ${error?.name}: ${error?.message}`;
}
