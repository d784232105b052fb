/**
 * Hides the tests of other suites from the reporters after it. Ends `npm test` with the tests that should be tagged
 * slow, and with what `npm run test:all` adds.
 */
import type { Reporter, TestModule, Vitest } from 'vitest/node';
import { removeOtherTests, SLOW_FOLDERS, SUITE } from './suite.ts';

/** Far above the limit for the tag, so that a busy machine rarely lists a fast test. */
const LISTED_MS = 2_000;

export default class SuiteReporter implements Reporter {
  #vitest!: Vitest;

  onInit(vitest: Vitest): void {
    this.#vitest = vitest;
  }

  onTestModuleCollected({ id }: TestModule): void {
    removeOtherTests(this.#vitest.state.idMap.get(id)!.file);
  }

  onTestRunEnd(modules: readonly TestModule[]): void {
    if (SUITE !== 'fast') return;
    const untagged = modules
      // The other projects are slow on purpose.
      .filter(({ project }) => project.name !== 'seeds' && project.name !== 'cluster')
      .flatMap(({ children }) => [...children.allTests()])
      .flatMap((test) => {
        const durationMs = test.diagnostic()?.duration ?? 0;
        const line = `  ${(durationMs / 1_000).toFixed(1)} s  ${test.module.relativeModuleId} > ${test.fullName}`;
        return durationMs > LISTED_MS ? [line] : [];
      });
    const lines = [
      ...(untagged.length > 0 ? ["Unless the machine was busy, these tests need { tags: 'slow' }:", ...untagged] : []),
      `npm run test:all adds the tests tagged slow, the browser tests, and ${SLOW_FOLDERS.join(', ')}.`,
    ];
    process.stdout.write(`\n${lines.join('\n')}\n`);
  }
}
