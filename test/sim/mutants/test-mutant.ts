/** Runs the test file of a mutant up to its first failure. The test that failed must then pass without the mistake. */
import { join, relative } from 'node:path';
import type { TestModule, Vitest } from 'vitest/node';
import { HANG_MS, needsRealTime } from '../../support/real-time.ts';
import { type Mutant, patch, type TestedMutant } from './mutant.ts';

/** A mistake often leaves a test waiting forever, so this limit is shorter than that of the gate. */
const TIMEOUT_MS = 120_000;

export class MutantTester {
  readonly #root: string;
  readonly #title: RegExp | undefined;
  /** One instance with virtual time and one without. Each keeps its transformed modules from run to run. */
  readonly #instances = new Map<boolean, Vitest>();
  /** The mutant whose edits the transformed modules have. */
  #applied: Mutant | undefined;

  /** @param title Selects the tests that run; undefined: all tests of the file. */
  constructor(root: string, title: RegExp | undefined) {
    this.#root = root;
    this.#title = title;
  }

  /**
   * Returns the failure that the mutant causes, or undefined if it survives.
   * @throws Error when the test also fails without the mutant, or the changed code uses a name that does not exist.
   */
  async failureWith(mutant: TestedMutant): Promise<string | undefined> {
    const changed = await this.#run(mutant.test, mutant, undefined);
    if (changed.ok()) return undefined;
    const failure = failureOf(changed);
    if (failure.includes('ReferenceError')) throw new Error(`${mutant.id} does not run: ${failure}`);
    // If a hook or an import has failed, there is no failed test, and the whole file must pass.
    const [failed] = changed.children.allTests('failed');
    const unchanged = await this.#run(mutant.test, undefined, failed && [failed.id]);
    const [passed] = unchanged.children.allTests('passed');
    if (unchanged.ok() && passed !== undefined) return failure;
    throw new Error(`${mutant.test} fails without ${mutant.id}, too: ${failureOf(unchanged)}`);
  }

  async close(): Promise<void> {
    for (const vitest of this.#instances.values()) await vitest.close();
  }

  async #run(test: string, mutant: Mutant | undefined, testIds: string[] | undefined): Promise<TestModule> {
    // As in vitest.config.ts, where the simulator has its own clock.
    const isVirtual = !needsRealTime(test) && !test.startsWith('test/sim/');
    const vitest = this.#instances.get(isVirtual) ?? (await this.#start(isVirtual));
    for (const { file } of [...(this.#applied?.edits ?? []), ...(mutant?.edits ?? [])])
      for (const instance of this.#instances.values()) instance.invalidateFile(join(this.#root, file));
    this.#applied = mutant;
    const filter = { ...(testIds && { testIds }), ...(this.#title && { testNamePattern: this.#title }) };
    const specification = vitest.getRootProject().createSpecification(join(this.#root, test), filter);
    const { unhandledErrors } = await vitest.runTestSpecifications([specification]);
    const module = specification.testModule;
    if (module === undefined) throw new Error(`${test} did not run: ${unhandledErrors.join(', ')}`);
    return module;
  }

  async #start(isVirtual: boolean): Promise<Vitest> {
    const { createVitest } = await import('vitest/node');
    const patching = {
      name: 'mutant',
      enforce: 'pre' as const,
      transform: (code: string, id: string): string | undefined => {
        const path = relative(this.#root, id.split('?')[0]!);
        return this.#applied?.edits.some(({ file }) => file === path) ? patch(code, path, this.#applied) : undefined;
      },
    };
    const vitest = await createVitest(
      'test',
      {
        root: this.#root,
        config: false,
        watch: false,
        // The cache on disk would keep a mutated module, because its file is unchanged.
        fsModuleCache: false,
        reporters: [{}],
        setupFiles: isVirtual ? ['test/support/virtual-time.ts'] : [],
        bail: 1,
        strictTags: false,
        testTimeout: TIMEOUT_MS,
        hookTimeout: TIMEOUT_MS,
        expect: { poll: { timeout: HANG_MS / 2 } },
      },
      { plugins: [patching] },
    );
    this.#instances.set(isVirtual, vitest);
    return vitest;
  }
}

function failureOf(module: TestModule): string {
  const [failed] = module.children.allTests('failed');
  const [error] = failed?.result().errors ?? [module, ...module.children.allSuites()].flatMap((each) => each.errors());
  return `${failed?.fullName ?? module.relativeModuleId}: ${error?.name}: ${error?.message}`;
}
