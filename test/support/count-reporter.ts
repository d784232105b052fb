/**
 * Prints a last line for programs: `N passed, N failed`, and `, N skipped` when there are any. Errors outside of tests
 * count as failures too: a file that cannot be loaded, a failing hook, an unhandled error. So the line shows a failure
 * whenever the exit code does. With TEST_LIST_SKIPS, a line for each skipped test comes first, for .ci/check-skips.
 */
import { writeSync } from 'node:fs';
import type { Reporter, TestModule, TestSuite } from 'vitest/node';

export interface TestCounts {
  readonly passed: number;
  readonly failed: number;
  readonly skipped: number;
}

export function describeCounts(counts: TestCounts): string {
  const skipped = counts.skipped > 0 ? `, ${counts.skipped} skipped` : '';
  return `${counts.passed} passed, ${counts.failed} failed${skipped}`;
}

/** The totals of a run. `errors` belong to no test. */
export function countTests(modules: readonly TestModule[], errors: readonly unknown[]): TestCounts {
  let [passed, failed, skipped] = [0, errors.length, 0];
  for (const module of modules) {
    failed += module.errors().length;
    for (const suite of module.children.allSuites()) failed += (suite as TestSuite).errors().length;
    for (const test of module.children.allTests()) {
      const { state } = test.result();
      if (state === 'passed') passed++;
      else if (state === 'skipped') skipped++;
      // 'pending' after the end of a run: the test never ended.
      else failed++;
    }
  }
  return { passed, failed, skipped };
}

function skipLines({ children, relativeModuleId }: TestModule): string[] {
  return [...children.allTests()].flatMap((test) => {
    const result = test.result();
    if (result.state !== 'skipped') return [];
    const reason = result.note ?? test.tags.find((tag) => tag.startsWith('needs-'));
    return `SKIPPED ${relativeModuleId} > ${test.fullName}${reason ? `: ${reason}` : ''}`;
  });
}

export default class CountReporter implements Reporter {
  onTestRunEnd(modules: readonly TestModule[], errors: readonly unknown[]): void {
    const counts = countTests(modules, errors);
    const skips = process.env.TEST_LIST_SKIPS === undefined ? [] : modules.flatMap(skipLines);
    const text = [...skips, describeCounts(counts), ''].join('\n');
    // At the exit of the process, after all other reporters. Synchronous, because nothing else runs there.
    process.once('exit', () => writeSync(1, text));
  }
}
