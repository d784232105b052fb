/** Ends a stage of .ci/run with its slowest files. */
import type { Reporter, TestModule } from 'vitest/node';
import { STAGE } from './stages.ts';

const LISTED_FILES = 10;

export default class TimeReporter implements Reporter {
  onTestRunEnd(modules: readonly TestModule[]): void {
    if (STAGE === undefined) return;
    const times = modules.map((module) => {
      const { collectDuration, duration } = module.diagnostic();
      return { path: module.relativeModuleId, seconds: (collectDuration + duration) / 1_000 };
    });
    const slowest = times.sort((a, b) => b.seconds - a.seconds).slice(0, LISTED_FILES);
    const lines = slowest.map(({ path, seconds }) => `${seconds.toFixed(1).padStart(7)} s  ${path}`);
    process.stdout.write(`Slowest files of the stage ${STAGE}:\n${lines.join('\n')}\n`);
  }
}
