/**
 * `npm run mutants` runs mutants one after the other, and prints what found each. docs/simulation.md has its options.
 * Without --only or --slice, it skips those that results.md has for the current code, so an interrupted run continues.
 * Exit code 1: at least one of the chosen mutants was not found.
 */
import { execFileSync } from 'node:child_process';
import { readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { MUTANTS, TESTED_MUTANTS } from './all.ts';
import type { Mutant } from './mutant.ts';
import { lastSeedOf, parseResults, RESULTS_FILE, type Row, renderResults, summaryOf, tallyText } from './results.ts';
import { createFolder, simulateMutant } from './simulate-mutant.ts';
import { sliceOfDay } from './slice.ts';
import { testMutant } from './test-mutant.ts';

const ALL = [...MUTANTS, ...TESTED_MUTANTS];
const PRINTED_LENGTH_MAX = 500;

const { values } = parseArgs({
  options: {
    only: { type: 'string' },
    slice: { type: 'string' },
    seed: { type: 'string' },
    seeds: { type: 'string', default: '5000' },
    minutes: { type: 'string', default: '120' },
    with: { type: 'string' },
    record: { type: 'boolean', default: false },
  },
});
const limits = {
  firstSeed: Number(values.seed ?? 1),
  seeds: Number(values.seeds),
  minutes: Number(values.minutes),
  kinds: values.with,
};
if (values.slice !== undefined && !/^[1-9]\d*$/.test(values.slice)) {
  process.stderr.write(`--slice takes a number of mutants, not ${values.slice}\n`);
  process.exit(2);
}
const named = values.only?.split(',') ?? ALL.map(({ id }) => id);
const wanted = values.slice === undefined ? named : sliceOfDay(named, Number(values.slice), Date.now());
const unknown = named.filter((id) => !ALL.some((mutant) => mutant.id === id));
if (unknown.length > 0 || !(limits.firstSeed >= 1) || !(limits.seeds >= 1) || !(limits.minutes > 0)) {
  const given = [...unknown, values.seed ?? 1, values.seeds, values.minutes].join(', ');
  process.stderr.write(`unknown mutant, or a limit that is not a positive number: ${given}\n`);
  process.exit(2);
}

const root = process.cwd();
const at = codeState();
const results = join(root, RESULTS_FILE);
let rows = await recorded();
const folder = await createFolder(root);
try {
  for (const mutant of MUTANTS) {
    if (!isWanted(mutant.id)) continue;
    await save(await rowOf(mutant));
  }
  for (const mutant of TESTED_MUTANTS) {
    if (!isWanted(mutant.id)) continue;
    const failure = await testMutant(root, mutant);
    print(mutant, failure ?? 'SURVIVED');
    await save({ id: mutant.id, foundBy: failure === undefined ? undefined : mutant.test, seed: 0, at });
  }
} finally {
  await rm(folder, { recursive: true });
}

const chosen = ALL.filter(({ id }) => wanted.includes(id));
process.stdout.write(`${tallyText(chosen, rows)}\n`);
process.exitCode = wanted.every((id) => findingOf(id) !== undefined) ? 0 : 1;

function findingOf(id: string): Row | undefined {
  return rows.find((row) => row.id === id && row.foundBy !== undefined);
}

/** The last commit that changed the product or the simulator. */
function codeState(): string {
  const code = ['--', 'src', 'storage', 'bin', 'test/sim/*.ts', 'test/sim/*/', 'test/support', 'test/raft/support'];
  const git = (...args: string[]): string =>
    execFileSync('git', [...args, ...code], { cwd: root, encoding: 'utf8' }).trim();
  return `${git('log', '-1', '--format=%h')}${git('status', '--porcelain') === '' ? '' : '+'}`;
}

function isWanted(id: string): boolean {
  if (values.only !== undefined || values.slice !== undefined) return wanted.includes(id);
  // A '+' stands for changes that no commit has, so the results may belong to other code.
  return at.endsWith('+') || !rows.some((row) => row.id === id && row.at === at);
}

async function rowOf(mutant: Mutant): Promise<Row> {
  // The recorded seed still draws the kinds that the mutant needs, even if its history has changed.
  const usesRecord = values.slice !== undefined && values.seed === undefined;
  const known = usesRecord ? rows.find(({ id }) => id === mutant.id) : undefined;
  const firstSeed = (known && lastSeedOf(known)) || limits.firstSeed;
  const verdict = await simulateMutant(root, folder, mutant, { ...limits, firstSeed }, (seed, failure) => {
    process.stderr.write(`seed ${seed} also fails without ${mutant.id}: ${failure}\n`);
  });
  print(mutant, verdict.kind === 'found' ? `seed ${verdict.seed}: ${verdict.failure}` : `SURVIVED (${verdict.seeds})`);
  return verdict.kind === 'found'
    ? { id: mutant.id, foundBy: summaryOf(verdict.failure), seed: verdict.seed, at }
    : { id: mutant.id, foundBy: undefined, seed: verdict.seeds, at };
}

/** The beginning of a failure shows whether the mistake has caused it, or has only changed the seed's history. */
function print({ id }: Mutant, result: string): void {
  process.stdout.write(`${id}: ${result.slice(0, PRINTED_LENGTH_MAX).replaceAll('\n', '\n  ')}\n`);
}

async function recorded(): Promise<Row[]> {
  return parseResults(await readFile(results, 'utf8')).filter(({ id }) => ALL.some((mutant) => mutant.id === id));
}

/** Written after each mutant, because all of them take hours. */
async function save(row: Row): Promise<void> {
  rows = [...rows.filter(({ id }) => id !== row.id), row];
  if (values.record) await writeFile(results, renderResults(rows));
}
