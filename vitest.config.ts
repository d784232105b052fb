/**
 * `npm test` runs three projects. 'unit': tests within one process. 'seeds': the first seeds of the simulator. 'cluster':
 * real processes, which are killed and paused; after the others, because their deadlines need a free processor.
 *
 * With TEST_SCALE, which `npm run test:long` sets, it runs the long suite instead: the files `*.long.test.ts`, and the
 * files that use test/support/amount.ts, which then try more. Files `*.whole.test.ts` cannot be scaled down.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { defineConfig } from 'vitest/config';
import { IS_WHOLE } from './test/support/amount.ts';
import { SlowestFirst } from './test/support/slowest-first.ts';

/** A run of the simulator keeps little for long, so its processes get a large young generation, as in `npm run sim`. */
const execArgv = ['--max-semi-space-size=64', '--min-semi-space-size=32'];

const tests = readdirSync('test', { recursive: true, encoding: 'utf8' })
  .filter((path) => path.endsWith('.test.ts'))
  .map((path) => `test/${path}`);
const long = tests.filter(
  (path) =>
    path.endsWith('.long.test.ts') ||
    (IS_WHOLE && path.endsWith('.whole.test.ts')) ||
    readFileSync(path, 'utf8').includes('/support/amount.ts'),
);
const LONGER = 'test/**/*.{long,whole}.test.ts';
const PROJECTS = [
  {
    test: {
      name: 'unit',
      include: ['test/**/*.test.ts'],
      exclude: ['test/processes/**', 'test/sim/seeds.test.ts', LONGER],
      // Each takes seconds at most, and ten times as long on a busy machine.
      testTimeout: 60_000,
      hookTimeout: 60_000,
      // The files of a worker share the modules that they load: loading all of them takes seconds.
      isolate: false,
      sequence: { groupOrder: 0 },
    },
  },
  {
    test: {
      name: 'seeds',
      include: ['test/sim/seeds.test.ts'],
      execArgv,
      hookTimeout: 60_000,
      sequence: { groupOrder: 0 },
    },
  },
  {
    test: {
      name: 'cluster',
      include: ['test/processes/**/*.test.ts'],
      exclude: [LONGER],
      testTimeout: 60_000,
      hookTimeout: 60_000,
      isolate: false,
      sequence: { groupOrder: 1 },
    },
  },
];

const LONG = [
  {
    test: {
      name: 'long',
      include: long.filter((path) => !path.startsWith('test/processes/')),
      execArgv,
      testTimeout: 600_000,
      hookTimeout: 60_000,
      isolate: false,
      sequence: { groupOrder: 0 },
    },
  },
  {
    test: {
      name: 'long-cluster',
      include: long.filter((path) => path.startsWith('test/processes/')),
      testTimeout: 60_000,
      hookTimeout: 60_000,
      isolate: false,
      sequence: { groupOrder: 1 },
    },
  },
];

export default defineConfig({
  test: {
    // Many tests wait for real time: with one file more than there are processors, none of these is idle.
    maxWorkers: availableParallelism() + 1,
    sequence: { sequencer: SlowestFirst },
    // Compiled modules are kept in node_modules, for the other projects and for the next run.
    experimental: { fsModuleCache: true },
    tags: [{ name: 'slow' }],
    reporters: ['default', './test/support/count-reporter.ts'],
    projects: process.env.TEST_SCALE === undefined ? PROJECTS : LONG,
  },
});
