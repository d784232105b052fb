/**
 * Starts the slowest files first, so that none of them runs alone at the end while a processor is idle. The default
 * order for files without recorded durations is by size, and the slowest files are short.
 */
import { existsSync } from 'node:fs';
import { relative } from 'node:path';
import { BaseSequencer, type TestSpecification } from 'vitest/node';

/** The slowest files, slowest first. */
const SLOWEST: readonly string[] = [
  'test/sim/regressions.long.test.ts',
  'test/sim/more-regressions.long.test.ts',
  'test/sim/seeds.long.test.ts',
  'test/sim/more-seeds.long.test.ts',
  'test/server/durable-streams-suite.long.test.ts',
  'test/sim/gate-seeds.test.ts',
  'test/sim/regions/seeds.test.ts',
  'test/sim/regression-seeds.test.ts',
  'test/sim/first-seeds.test.ts',
  'test/e2e/node-failures.test.ts',
  'test/year/year.test.ts',
  'test/features/queues/job-matrix.test.ts',
  'test/e2e/five-nodes.test.ts',
  'test/testing/idle.test.ts',
  'test/broker/slow-elections.test.ts',
  'test/storage/packing/every-read-error.test.ts',
  'test/client/model/model.test.ts',
  'test/e2e/browser.test.ts',
  'test/contract/verbs.test.ts',
  'test/processes/groups.test.ts',
  'test/processes/queues.test.ts',
  'test/processes/change-to-tls.long.test.ts',
  'test/processes/dev.test.ts',
  'test/processes/startup.test.ts',
  'test/processes/turns.long.test.ts',
];

export class SlowestFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const missing = SLOWEST.filter((path) => !existsSync(path));
    if (missing.length > 0) throw new Error(`slowest-first.ts lists files that do not exist: ${missing.join(', ')}`);
    const placeOf = ({ moduleId }: TestSpecification): number => {
      const place = SLOWEST.indexOf(relative(this.ctx.config.root, moduleId));
      return place === -1 ? SLOWEST.length : place;
    };
    // Files that are not listed keep their order.
    return (await super.sort(files)).sort((a, b) => placeOf(a) - placeOf(b));
  }
}
