/**
 * Which tests of a file run. The npm scripts set TEST_SUITE: `fast` is `npm test`, `slow` is the rest, and `all` is
 * both. Without it, as with `npx vitest run FILE`, every test of the given files runs.
 */
import { readFileSync } from 'node:fs';
import type { RunnerTask, RunnerTestFile } from 'vitest';
import { IS_LONG } from './amount.ts';

const SUITES = ['fast', 'slow', 'all'] as const;
export type Suite = (typeof SUITES)[number];

export const SUITE: Suite | undefined = SUITES.find((suite) => suite === process.env.TEST_SUITE);
if (SUITE === undefined && process.env.TEST_SUITE !== undefined) {
  throw new Error(`TEST_SUITE must be one of ${SUITES.join(', ')}, not '${process.env.TEST_SUITE}'`);
}

/** Tests in these folders are slow without a tag. */
export const SLOW_FOLDERS: readonly string[] = ['test/contract', 'test/kafka', 'test/processes', 'test/releases'];
/** Exceptions to SLOW_FOLDERS: `npm test` kills a real leader while clients write. */
const FAST_FILES: readonly string[] = ['test/processes/faults.test.ts'];

const TEXTS = new Map<string, string>();

function textOf(path: string): string {
  if (!TEXTS.has(path)) TEXTS.set(path, readFileSync(path, 'utf8'));
  return TEXTS.get(path)!;
}

/** Whether only the long suite runs a file. Here and below, `path` is relative to the repository. */
export function isLongFile(path: string): boolean {
  return /\.(long|whole)\.test\.ts$/.test(path);
}

/** Whether a file tries more in the long suite. */
export function isScaled(path: string): boolean {
  return /^import .*\/support\/(amount|pairwise)\.ts';$/m.test(textOf(path));
}

/** Whether this run takes a file as part of the long suite. */
export function runsLong(path: string): boolean {
  return IS_LONG && (isLongFile(path) || isScaled(path));
}

/** Whether a file has any slow test. Loading the others only to find none would take minutes. */
export function hasSlowTests(path: string): boolean {
  return isSlowFile(path) || /\btags\b.*'slow'/.test(textOf(path));
}

/** Whether all tests of a file are slow. */
export function isSlowFile(path: string): boolean {
  if (isLongFile(path)) return true;
  if (SLOW_FOLDERS.some((folder) => path.startsWith(`${folder}/`)) && !FAST_FILES.includes(path)) return true;
  return /^\/\/ @module-tag slow$/m.test(textOf(path));
}

/**
 * Removes the tests that do not belong to the suite. The tag filter of vitest would report them as skipped, and here a
 * skip means that the machine lacks a tool. The worker and the reporters each have a copy of the file's tests.
 */
export function removeOtherTests(file: RunnerTestFile): void {
  const isWhole = SUITE === 'slow' ? isSlowFile(file.name) || runsLong(file.name) : SUITE !== 'fast';
  if (!isWhole) file.tasks = selected(file.tasks);
}

function selected(tasks: readonly RunnerTask[]): RunnerTask[] {
  return tasks.filter((task) => {
    if (task.type === 'test') return SUITE === (task.tags?.includes('slow') ? 'slow' : 'fast');
    task.tasks = selected(task.tasks);
    return task.tasks.length > 0;
  });
}
