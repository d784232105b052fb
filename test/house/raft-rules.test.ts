/** docs/internals/raft.md names existing tests for each of the rules R1 to R29. */
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { ROOT } from './sources.ts';

const RULES = Array.from({ length: 29 }, (_, at) => `R${at + 1}`);
const SCENARIOS = 'test/raft/scenarios';
/** Short names of whole files in the rows; the paragraph above the table explains them. */
const SHORT = /\b(paper|thesis|members|random)\b/;

const document = readFileSync(join(ROOT, 'docs/internals/raft.md'), 'utf8');
/** Rules that the document announces for later. */
const toCome: readonly string[] = /^(R\d+(?:(?:, | and )R\d+)*) come with /m.exec(document)?.[1]?.match(/R\d+/g) ?? [];

const rows = document.split('\n').flatMap((line) => {
  const cells = /^\| (R\d+(?:, R\d+)*) \| ([^|]+) \| (.+) \|$/.exec(line);
  return cells === null ? [] : [{ rules: cells[1]!.split(', '), heldBy: cells[3]! }];
});

/** The files in a row: scenarios and tests of the core by name, others with their path. */
function filesOf(heldBy: string): string[] {
  const paths = [...heldBy.matchAll(/\]\(\.\.\/\.\.\/([^)]+)\)/g)].map((match) => match[1]!);
  const named = [...heldBy.replace(/\[[^\]]*\]\([^)]*\)/g, '').matchAll(/`([\w-]+\.(?:txt|test\.ts))`/g)];
  return [
    ...paths,
    ...named.map(([, name]) => (name!.endsWith('.txt') ? `${SCENARIOS}/${name}` : `test/raft/${name}`)),
  ];
}

describe('the rules of Raft', () => {
  test('stand in the table one by one, in their order', () => {
    expect(rows.flatMap(({ rules }) => rules)).toEqual(RULES.filter((rule) => !toCome.includes(rule)));
  });

  test('have a test or a scenario each', () => {
    const bare = rows.filter(({ heldBy }) => filesOf(heldBy).length === 0 && !SHORT.test(heldBy));
    expect(bare).toEqual([]);
  });

  test('name existing files', () => {
    const missing = rows.flatMap(({ heldBy }) => filesOf(heldBy)).filter((file) => !existsSync(join(ROOT, file)));
    expect(missing).toEqual([]);
  });

  test('name every scenario', () => {
    const unnamed = readdirSync(join(ROOT, SCENARIOS)).filter((name) => !document.includes(`\`${name}\``));
    expect(unnamed).toEqual([]);
  });
});
