/** results.md: which mutant was found by what. Written by main.ts, compared with the list of mutants by a test. */
import { MUTANTS, TESTED_MUTANTS } from './all.ts';
import type { Mutant } from './mutant.ts';

export const RESULTS_FILE = 'test/sim/mutants/results.md';

export interface Row {
  readonly id: string;
  /** How the seed failed, or the test file. Undefined: nothing has found it. */
  readonly foundBy: string | undefined;
  /** The seed that found it, counted from 1; if none did, the number of seeds tried. 0 for a mutant with a test. */
  readonly seed: number;
  /** Commit of the code that was changed; with a '+' when the checkout had other changes. */
  readonly at: string;
}

export interface Effort {
  readonly found: number;
  readonly median: number;
  readonly worst: number;
}

/** How many seeds it takes to find a mutant. */
export function effortOf(rows: readonly Row[]): Effort {
  const seeds = rows
    .filter(({ foundBy, seed }) => foundBy !== undefined && seed > 0)
    .map(({ seed }) => seed)
    .sort((a, b) => a - b);
  const median = seeds[Math.floor(seeds.length / 2)] ?? 0;
  return { found: seeds.length, median, worst: seeds.at(-1) ?? 0 };
}

export function renderResults(rows: readonly Row[]): string {
  const known = new Map(rows.map((row) => [row.id, row]));
  const { found, median, worst } = effortOf(rows);
  const tableOf = (mutants: readonly Mutant[]): string =>
    [
      '| Mutant | Mistake | Found by | Seed | Commit |',
      '| --- | --- | --- | ---: | --- |',
      ...mutants.map((mutant) => rowText(mutant, known.get(mutant.id))),
    ].join('\n');
  return `# Mutants

Mistakes that were put into the production code on purpose, and what found each of them.
[How it works](../../../docs/simulation.md#mutants). \`npm run mutants -- --record\` writes this page.

The simulator found ${found} of ${MUTANTS.length}, after ${median} seeds in the median and ${worst} at most.

${tableOf(MUTANTS)}

The following ones are below the simulated disk, are made harmless by another rule, or show in too few seeds. Each has
a test that fails with it.

${tableOf(TESTED_MUTANTS)}
`;
}

function rowText({ id, mistake }: Mutant, row: Row | undefined): string {
  const seed =
    row === undefined || row.seed === 0 ? '-' : row.foundBy === undefined ? `> ${row.seed}` : String(row.seed);
  return `| \`${id}\` | ${mistake} | ${row?.foundBy ?? 'nothing yet'} | ${seed} | ${row?.at ?? '-'} |`;
}

export function parseResults(text: string): Row[] {
  const rows: Row[] = [];
  for (const line of text.split('\n')) {
    const cells = /^\| `([a-z0-9-]+)` \| .* \| ([^|]+) \| (?:> )?(\d+|-) \| (\S+) \|$/.exec(line);
    if (cells === null) continue;
    const [, id, found, seed, at] = cells as unknown as [string, string, string, string, string];
    const foundBy = found === 'nothing yet' ? undefined : found;
    // A mutant that was never run has no row.
    if (at !== '-') rows.push({ id, foundBy, seed: seed === '-' ? 0 : Number(seed), at });
  }
  return rows;
}

/** A failure in one word, or the anomalies that the history checker names. */
export function summaryOf(failure: string): string {
  const anomalies = [...failure.matchAll(/^([a-z-]+) in \S+: /gm)].map((match) => match[1]!);
  if (anomalies.length > 0) return `judge: ${[...new Set(anomalies)].slice(0, 3).join(', ')}`;
  return failure.split(':')[0]!;
}
