/** The tables of what survives which fault name tests, faults and results that exist, and leave none out. */
import { existsSync } from 'node:fs';
import { describe, expect, test } from 'vitest';
import { FAULTS } from '../../../src/tools/crash-lab/plan.ts';
import type { LabReport } from '../../../src/tools/crash-lab/report.ts';
import { readSource } from '../../house/sources.ts';
import { FAULT_GENERATIONS } from '../../sim/faults/all.ts';
import { expectPart } from '../../support/document-part.ts';
import { LEDGER, readLedger } from '../ledger.ts';
import { type Cell, held } from './cell.ts';
import { evidenceText, ROWS, survivalText } from './table.ts';
import { hasTest } from './test-titles.ts';

const CELLS: readonly Cell[] = ROWS.flatMap(({ cells }) => Object.values(cells));
const SIM_FAULTS = FAULT_GENERATIONS.flat().map(({ name }) => name);

describe('what survives what', () => {
  test('is in the manual as the cells have it, and the evidence beside the tests as the ledger has it', () => {
    const part = { name: 'survival', writer: 'test/crash-lab/survival/table.ts' };
    expectPart({ ...part, document: 'docs/guarantees.md' }, survivalText(ROWS));
    expectPart({ ...part, document: 'test/crash-lab/results.md' }, evidenceText(ROWS, readLedger(LEDGER)));
  });

  test('names only tests that exist', () => {
    const named = CELLS.flatMap(({ tests }) => ('none' in tests ? [] : tests));
    const gone = named.filter(({ file, title }) => !existsSync(file) || !hasTest(readSource(file).code, title));
    expect(gone).toEqual([]);
  });

  test('has a test in every cell, or says why there is none', () => {
    const empty = CELLS.filter(({ tests }) => ('none' in tests ? tests.none === '' : tests.length === 0));
    expect(empty).toEqual([]);
  });

  test('has every fault of the lab in exactly one cell, and no others', () => {
    const named = CELLS.flatMap(({ lab = [] }) => lab);
    expect(named.toSorted()).toEqual(FAULTS.map(({ name }) => name).sort());
  });

  test('names only faults of the simulator that exist', () => {
    expect(CELLS.flatMap(({ sim = [] }) => sim).filter((name) => !SIM_FAULTS.includes(name))).toEqual([]);
  });
});

describe('a cell', () => {
  const kept = { kept: 'kept', tests: held('test/a.test.ts', 'is kept'), lab: ['a fault', 'another'] };
  const cells = { 'one of three': kept, 'a majority': { kept: '?', tests: { none: 'why' } }, all: kept };
  const good: LabReport = {
    commit: 'abc1234',
    machine: 'a machine',
    seed: 1,
    minutes: 1,
    episodes: 1,
    acked: 9,
    delivered: 9,
    events: {},
    runs: { 'a fault': 2 },
    notRun: {},
    recoveredMs: { median: 1, most: 2 },
    anomalies: [],
    vacuous: [],
    failures: [],
  };

  test('shows how often its faults were run, and never shows a bad run as a good one', () => {
    const bad = { ...good, anomalies: ['seed 1: lost'] };
    const rows = [{ fault: 'f', cells }];
    expect(evidenceText(rows, [good])).toContain('2 ×, 0 lost: 2 × a fault; 0 × another');
    expect(evidenceText(rows, [good, bad])).toContain('4 ×, **1 not good**: 4 × a fault; 0 × another');
  });

  test('whose faults were not run claims no result', () => {
    expect(evidenceText([{ fault: 'f', cells }], [{ ...good, runs: {} }])).toContain(
      '| not in this run: a fault; another |',
    );
  });

  test('without a test says so', () => {
    expect(evidenceText([{ fault: 'f', cells }], [good])).toContain('| a majority | **no test**: why | - | - |');
  });
});
