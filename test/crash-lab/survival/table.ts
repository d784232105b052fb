/**
 * What survives which fault: the table of docs/guarantees.md, and the one of results.md, which adds the tests, the runs
 * of the crash lab and the faults of the simulator. `UPDATE_DOCS=1` writes both again (survival.test.ts).
 */

import type { LabReport } from '../../../src/tools/crash-lab/report.ts';
import { resultOf } from '../ledger.ts';
import { type Cell, STRUCK, type SurvivalRow } from './cell.ts';
import { DISKS } from './disks.ts';
import { FILES } from './files.ts';
import { PROCESSES } from './processes.ts';

export const ROWS: readonly SurvivalRow[] = [...PROCESSES, ...FILES, ...DISKS];

/** The table for users: one row a fault. */
export function survivalText(rows: readonly SurvivalRow[]): string {
  return [
    '| Fault | One of three nodes | Two of three | All three |',
    '| --- | --- | --- | --- |',
    ...rows.map(({ fault, cells }) => row([`**${fault}**`, ...STRUCK.map((struck) => cells[struck].kept)])),
  ].join('\n');
}

/** The evidence for it: one row a fault and number of nodes. */
export function evidenceText(rows: readonly SurvivalRow[], reports: readonly LabReport[]): string {
  const lines = rows.flatMap(({ fault, cells }) =>
    STRUCK.map((struck, at) => {
      const cell = cells[struck];
      const name = at === 0 ? `**${fault}**` : '';
      return row([name, struck, testsText(cell.tests), labText(cell, reports), simText(cell)]);
    }),
  );
  return [
    '| Fault | Nodes | Tests | Runs in the crash lab | Faults in the simulator |',
    '| --- | --- | --- | --- | --- |',
    ...lines,
  ].join('\n');
}

function row(cells: readonly string[]): string {
  return `| ${cells.map((cell) => cell.replaceAll('|', '\\|')).join(' | ')} |`;
}

function testsText(tests: Cell['tests']): string {
  if ('none' in tests) return `**no test**: ${tests.none}`;
  const titlesIn = (file: string): string[] =>
    tests.filter((each) => each.file === file).map(({ title }) => `"${title}"`);
  return [...new Set(tests.map(({ file }) => file))]
    .map((file) => `\`${file}\`: ${titlesIn(file).join(', ')}`)
    .join('; ');
}

function labText({ lab = [] }: Cell, reports: readonly LabReport[]): string {
  if (lab.length === 0) return '-';
  const results = lab.map((fault) => ({ fault, ...resultOf(fault, reports) }));
  const sum = (of: 'runs' | 'troubles'): number => results.reduce((total, result) => total + result[of], 0);
  if (sum('runs') + sum('troubles') === 0) return `not in this run: ${lab.join('; ')}`;
  const verdict = sum('troubles') === 0 ? '0 lost' : `**${sum('troubles')} not good**`;
  const each = results.map(({ fault, runs }) => `${runs} × ${fault}`).join('; ');
  return lab.length === 1 ? `${each}, ${verdict}` : `${sum('runs')} ×, ${verdict}: ${each}`;
}

function simText({ sim = [] }: Cell): string {
  return sim.length === 0 ? '-' : sim.map((fault) => `\`${fault}\``).join(', ');
}
