/** Every test runs in a stage of .ci/run. */
import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { filesOf, LISTED, stageOf, TEST_FILES } from '../support/stages.ts';
import { isLongFile } from '../support/suite.ts';
import { readSources } from './sources.ts';

const TIERS = new Map(
  [...readFileSync('.ci/stages', 'utf8').matchAll(/^([a-z-]+) +(\S+)/gm)].map(([, stage, tier]) => [stage!, tier!]),
);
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
});

test('the gate has no file of the long suite, whose deadlines depend on the machine', () => {
  expect(TEST_FILES.filter((path) => isLongFile(path) && TIERS.get(stageOf(path)) === 'gate')).toEqual([]);
});

test('a stage whose tests name a Markdown file is marked as reading Markdown', { tags: 'slow' }, () => {
  const sources = new Map(readSources(['test', 'bench', 'bin/build']).map((file) => [file.path, file]));
  const others = [...readFileSync('.ci/stages', 'utf8').matchAll(/^([a-z-]+) +\S+ +no /gm)].map(([, stage]) => stage!);
  expect(others).toContain('lint');
  const readers = others.flatMap((stage) => {
    const used = new Set(filesOf(stage));
    for (const path of used) for (const next of sources.get(path)?.imports ?? []) used.add(next);
    return [...used]
      .filter((path) => /[\w}]\.md['`]/.test(sources.get(path)?.code ?? ''))
      .map((path) => `${stage}: ${path}`);
  });
  expect(readers).toEqual([]);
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
