/** Every test runs in a stage of .ci/run. */
import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { filesOf, LISTED, stageOf, TEST_FILES } from '../support/stages.ts';
import { isLongFile } from '../support/suite.ts';
import { readSources } from './sources.ts';

const ROWS = [...readFileSync('.ci/stages', 'utf8').matchAll(/^([a-z-]+) +(\S+) +(\S+)/gm)];
const TIERS = new Map(ROWS.map(([, stage, tier]) => [stage!, tier!]));
/** The stages for which .ci/run has a command other than the slow tests. */
const OWN_COMMANDS = [...readFileSync('.ci/run', 'utf8').matchAll(/^ +([a-z-]+)\) /gm)].map(([, stage]) => stage!);

test('each test file belongs to one stage, and each stage has test files or a command', () => {
  const owners = [...TIERS.keys()].filter((stage) => stage !== 'random' && !OWN_COMMANDS.includes(stage));
  const onlyFast = TEST_FILES.filter((path) => stageOf(path) === 'fast');
  expect([...owners.flatMap(filesOf), ...onlyFast].sort()).toEqual([...TEST_FILES].sort());
  expect(filesOf('fast')).toEqual(expect.arrayContaining(onlyFast));
  expect([...owners, 'random'].filter((stage) => filesOf(stage).length === 0)).toEqual([]);
  expect([...TIERS.keys()]).toEqual(expect.arrayContaining(OWN_COMMANDS));
  expect(new Set(TIERS.values())).toEqual(new Set(['gate', 'all', 'advisory']));
  expect(new Set(ROWS.map(([, , , pace]) => pace))).toEqual(new Set(['first', 'computes', 'waits', 'measures']));
});

test('the gate has no file of the long suite, whose deadlines depend on the machine', () => {
  expect(TEST_FILES.filter((path) => isLongFile(path) && TIERS.get(stageOf(path)) === 'gate')).toEqual([]);
});

test('.ci/install-tools installs each Debian package that the crash lab asks for', () => {
  const asked = readSources(['src/tools/crash-lab'])
    .flatMap(({ code }) => [...code.matchAll(/\(Debian: ([^)]+)\)/g)])
    .flatMap(([, names]) => names!.split(', '));
  expect(asked).toContain('xfsprogs');
  expect(readFileSync('.ci/debian-packages', 'utf8').match(/^[^#\s]+/gm)).toEqual(expect.arrayContaining(asked));
});

test('each listed path selects a file for its stage', () => {
  const unused = Object.entries(LISTED).flatMap(([stage, prefixes]) => {
    const files = filesOf(stage);
    return prefixes.filter((prefix) => !files.some((path) => path.startsWith(prefix)));
  });
  expect(unused).toEqual([]);
});

test('only test files tag tests as slow, because the stages look for the tag there', () => {
  const others = readSources(['test']).filter(({ path }) => !path.endsWith('.test.ts'));
  const tagging = others.filter(({ text }) => /\b(test|describe)\b.*\{ tags: /.test(text));
  expect(tagging.map(({ path }) => path)).toEqual([]);
});
