/** Drives the steps after a release, which "Lift the floor" in docs/internals/contributing.md describes. */
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { VERSION } from '../../src/base/version.ts';
import { FEATURE_LEVEL, LEVEL_MIN, PREVIOUS_RELEASE } from '../../src/protocol/feature-level.ts';
import { commitOf, hasReleased, PREVIOUS, VERSIONS } from '../support/released.ts';
import { ROOT, readSources } from './sources.ts';

const read = (path: string): string => readFileSync(join(ROOT, path), 'utf8');
const minorOf = (version: string): number => Number(version.split('.')[1]);

const FILES = readSources(['src', 'storage', 'bin', 'test/releases'], /\.(c?ts|tsx|py)$/);

test('the previous release is the last one in the matrix, and directly precedes this version', () => {
  expect(PREVIOUS_RELEASE).toBe(VERSIONS.at(-1));
  expect(minorOf(VERSION)).toBe(minorOf(PREVIOUS_RELEASE) + 1);
});

test.runIf(hasReleased)('the floor is the feature level of the previous release', { tags: 'slow' }, () => {
  const released = execFileSync('git', ['show', `${commitOf(PREVIOUS)}:src/protocol/feature-level.ts`]);
  expect(String(released)).toContain(`export const FEATURE_LEVEL = ${LEVEL_MIN};`);
  expect([LEVEL_MIN, LEVEL_MIN + 1]).toContain(FEATURE_LEVEL);
});

test('no code serves a release below the floor', () => {
  const tags = FILES.flatMap(({ path, text }) =>
    [...text.matchAll(/@compat\b ?([\d.]*\d)?/g)].map(([, release]) => ({ path, release })),
  );
  expect(tags.filter(({ release }) => release !== PREVIOUS_RELEASE)).toEqual([]);
});

test('each test of a peculiarity of the previous release has its tag', () => {
  const tests = FILES.filter(({ path }) => path.startsWith('test/releases/previous/'));
  expect(tests.filter(({ text }) => !text.includes('@compat')).map(({ path }) => path)).toEqual([]);
});

test('no gate waits for a level that every cluster has', () => {
  const gated = FILES.filter(({ code }) => /(catalog\.level|featureLevel) (<|>=) FEATURE_LEVEL/.test(code));
  const needless = FEATURE_LEVEL > LEVEL_MIN ? [] : gated;
  expect(needless.map(({ path }) => path)).toEqual([]);
});

test('the changelog describes this release and the previous one', () => {
  const releases = [...read('CHANGELOG.md').matchAll(/^## (\d.*)$/gm)].map(([, release]) => minorOf(release!));
  expect([...new Set(releases)]).toEqual([VERSION, PREVIOUS_RELEASE].map(minorOf));
});

test('the manual names the previous release and the floor', () => {
  expect(read('docs/upgrading.md')).toContain(`| ${PREVIOUS_RELEASE} | [rolling upgrade]`);
  expect(read('docs/upgrading.md')).toContain(`This release needs level ${LEVEL_MIN},`);
  expect(read('docs/internals/contributing.md')).toContain(`The previous release is ${PREVIOUS_RELEASE}`);
});
