/** Runs only the tests of the selected suite. */
import { type RunnerTestFile, TestRunner } from 'vitest';
import { removeOtherTests } from './suite.ts';

export default class SuiteRunner extends TestRunner {
  onCollected(files: RunnerTestFile[]): void {
    // A file must have tests, but they may all belong to another suite.
    this.config.passWithNoTests = files.every(({ tasks }) => tasks.length > 0);
    for (const file of files) removeOtherTests(file);
  }
}
