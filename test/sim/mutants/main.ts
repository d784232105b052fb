/**
 * `npm run mutants` runs mutants one after the other, and prints what found each. docs/internals/simulation.md has its
 * options. Without --only or --slice, it skips those that the ledger has for the current code, so an interrupted run
 * continues. Exit code 1: at least one of the mutants that ran was not found.
 */
import { execFileSync } from 'node:child_process';
import { parseArgs } from 'node:util';
import { MUTANTS } from './all.ts';
import { type Finding, LEDGER, readLedger, record, summaryOf } from './ledger.ts';
import type { Mutant } from './mutant.ts';
import { MutantSimulator } from './simulate-mutant.ts';
import { sliceOfDay } from './slice.ts';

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
const limits = { seeds: Number(values.seeds), minutes: Number(values.minutes), kinds: values.with };
if (values.slice !== undefined && !/^[1-9]\d*$/.test(values.slice)) {
  process.stderr.write(`--slice takes a number of mutants, not ${values.slice}\n`);
  process.exit(2);
}
/** The mutants of --only, each with the seed that follows its id. */
const only = new Map(values.only?.split(',').map((word) => word.split(':') as [id: string, seed: string | undefined]));
const firstSeeds = [...only.values(), values.seed].filter((seed) => seed !== undefined);
const named = values.only === undefined ? MUTANTS.map(({ id }) => id) : [...only.keys()];
const wanted = values.slice === undefined ? named : sliceOfDay(named, Number(values.slice), Date.now());
const unknown = named.filter((id) => !MUTANTS.some((mutant) => mutant.id === id));
if (unknown.length > 0 || ![...firstSeeds, values.seeds].every((text) => Number(text) >= 1) || !(limits.minutes > 0)) {
  const given = [...unknown, ...firstSeeds, values.seeds, values.minutes].join(', ');
  process.stderr.write(`unknown mutant, or a limit that is not a positive number: ${given}\n`);
  process.exit(2);
}

const root = process.cwd();
const commit = codeState();
const recorded = new Map(readLedger(LEDGER).map((finding) => [finding.id, finding]));
const chosen = MUTANTS.filter(({ id }) => isWanted(id));
const missed: string[] = [];
const simulator = new MutantSimulator(root);
try {
  for (const mutant of chosen) {
    // One mutant that cannot run must not end a run of hours.
    const finding = await findBySeed(mutant).catch((error: unknown) => print(mutant, `NO VERDICT: ${error}`));
    if (finding === undefined) missed.push(mutant.id);
    else if (values.record) record(LEDGER, finding);
  }
} finally {
  await simulator.close();
}

const rest = missed.length === 0 ? '' : `; not found: ${missed.join(',')}`;
process.stdout.write(`${chosen.length - missed.length} of ${chosen.length} mutants found${rest}\n`);
process.exitCode = missed.length === 0 ? 0 : 1;

/** The last commit that changed anything but the ledger. */
function codeState(): string {
  const git = (...args: string[]): string =>
    execFileSync('git', [...args, '--', '.', `:!${LEDGER}*`], { encoding: 'utf8' }).trim();
  return `${git('log', '-1', '--format=%h')}${git('status', '--porcelain') === '' ? '' : '+'}`;
}

function isWanted(id: string): boolean {
  if (values.only !== undefined || values.slice !== undefined) return wanted.includes(id);
  // A '+' stands for changes that no commit has, so the finding may belong to other code.
  return commit.endsWith('+') || recorded.get(id)?.commit !== commit;
}

async function findBySeed(mutant: Mutant): Promise<Finding | undefined> {
  // The recorded seed still draws the kinds that the mutant needs, even if its history has changed.
  const firstSeed = Number(only.get(mutant.id) ?? values.seed ?? recorded.get(mutant.id)?.seed ?? 1);
  const verdict = await simulator.simulate(mutant, { ...limits, firstSeed }, (seed, failure) => {
    process.stderr.write(`seed ${seed} also fails without ${mutant.id}: ${failure}\n`);
  });
  if (verdict.kind === 'survived') return print(mutant, `SURVIVED (seeds run: ${verdict.seeds})`);
  print(mutant, `seed ${verdict.seed}: ${verdict.failure}`);
  return { id: mutant.id, foundBy: summaryOf(verdict.failure), seed: verdict.seed, commit };
}

/** The beginning of a failure shows whether the mistake has caused it, or has only changed the seed's history. */
function print({ id }: Mutant, result: string): undefined {
  process.stdout.write(`${id}: ${result.slice(0, PRINTED_LENGTH_MAX).replaceAll('\n', '\n  ')}\n`);
}
