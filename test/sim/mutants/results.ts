/** results.md: which mutant was found by what. Written by main.ts, compared with the list of mutants by a test. */
import { MUTANTS, TESTED_MUTANTS } from './all.ts';
import type { Mutant } from './mutant.ts';

export const RESULTS_FILE = 'test/sim/mutants/results.md';

/** Stands for a commit that the history lacks. Such a row counts as not run, and keeps its seed as a hint. */
const UNVERIFIED = '*unverified*';

export interface Row {
  readonly id: string;
  /** How the seed failed, or the test file. Undefined: nothing has found it. */
  readonly foundBy: string | undefined;
  /** The seed that found it; if none did, the number of seeds that ran. 0 for a mutant with a test. */
  readonly seed: number;
  /** Commit of the code that was changed; with a '+' when the checkout had other changes. Or UNVERIFIED. */
  readonly at: string;
}

/** The seed that has once found a mutant, or 0. */
export function lastSeedOf({ foundBy, seed, at }: Row): number {
  return foundBy !== undefined || at === UNVERIFIED ? seed : 0;
}

export function asUnverified(row: Row): Row {
  return { id: row.id, foundBy: undefined, seed: lastSeedOf(row), at: UNVERIFIED };
}

/** How many of the mutants were found, were run in vain, and have no run at a known commit. */
export function tallyText(mutants: readonly Mutant[], rows: readonly Row[]): string {
  const run = rows.filter(({ id, at }) => at !== UNVERIFIED && mutants.some((mutant) => mutant.id === id));
  const found = run.filter(({ foundBy }) => foundBy !== undefined).length;
  const [total, missed] = [mutants.length, run.length - found];
  return `${total} mutants: ${found} found, ${missed} not found, ${total - run.length} not run`;
}

export function renderResults(rows: readonly Row[]): string {
  const known = new Map(rows.map((row) => [row.id, row]));
  const tableOf = (mutants: readonly Mutant[]): string =>
    [
      '| Mutant | Mistake | Found by | Seed | Commit |',
      '| --- | --- | --- | ---: | --- |',
      ...mutants.map((mutant) => rowText(mutant, known.get(mutant.id))),
    ].join('\n');
  return `# Mutants

A mutant is a deliberate bug in the production code. It is *found* if a seed or a test fails with it and passes without
it ([how it works](../../../docs/simulation.md#mutants)). \`npm run mutants -- --record\` writes this page.

Each row is evidence only for its commit, because later code may give the seed another history. A \`+\` marks a checkout
with uncommitted changes. Some searches began at a chosen seed or tried only the seeds of one workload, so a seed's
number does not say how long the search took.

*Not run* means that no run is recorded at a commit of this history. If such a row has a seed, that seed comes from
an *unverified* run on other code, and only suggests where to look. To try a row's seed on the code in your checkout:

\`\`\`sh
npm run mutants -- --only MUTANT --seed SEED --seeds 1
\`\`\`

## For the simulator

${tallyText(MUTANTS, rows)}.

${tableOf(MUTANTS)}

## For a test

These bugs are below the simulated disk, are made harmless by another rule, or show in too few seeds. Each names a test
that must fail with it.

${tallyText(TESTED_MUTANTS, rows)}.

${tableOf(TESTED_MUTANTS)}
`;
}

function rowText({ id, mistake }: Mutant, row: Row | undefined): string {
  const cells = row === undefined ? '**not run** | - | -' : `${resultText(row)} | ${row.at}`;
  return `| \`${id}\` | ${mistake} | ${cells} |`;
}

function resultText({ foundBy, seed, at }: Row): string {
  if (at === UNVERIFIED) return `**not run** | ${seed === 0 ? '-' : seed}`;
  if (foundBy !== undefined) return `${foundBy} | ${seed === 0 ? '-' : seed}`;
  return `**not found**${seed === 0 ? '' : ` in ${seed} ${seed === 1 ? 'seed' : 'seeds'}`} | -`;
}

export function parseResults(text: string): Row[] {
  const rows: Row[] = [];
  for (const line of text.split('\n')) {
    const cells = /^\| `([a-z0-9-]+)` \| .* \| ([^|]+) \| (\d+|-) \| (\S+) \|$/.exec(line);
    if (cells === null) continue;
    const [, id, found, seed, at] = cells as unknown as [string, string, string, string, string];
    // A mutant that was never run has no row.
    if (at === '-') continue;
    const missed = /^\*\*not found\*\*(?: in (\d+) seeds?)?$/.exec(found);
    if (missed !== null) rows.push({ id, foundBy: undefined, seed: Number(missed[1] ?? 0), at });
    else rows.push({ id, foundBy: at === UNVERIFIED ? undefined : found, seed: seed === '-' ? 0 : Number(seed), at });
  }
  return rows;
}

/** A failure in one word, or the anomalies that the history checker names. */
export function summaryOf(failure: string): string {
  const anomalies = [...failure.matchAll(/^([a-z-]+) in \S+: /gm)].map((match) => match[1]!);
  if (anomalies.length > 0) return `judge: ${[...new Set(anomalies)].slice(0, 3).join(', ')}`;
  return failure.split(':')[0]!;
}
