/** The recorded run of the lab: its report is in ledger.jsonl, which record.sh replaces. results.md shows it. */
import { readFileSync } from 'node:fs';
import type { LabReport } from '../../src/tools/crash-lab/report.ts';

export const LEDGER = 'test/crash-lab/ledger.jsonl';

export function readLedger(path: string): LabReport[] {
  const lines = readFileSync(path, 'utf8').split('\n');
  return lines.filter((line) => line !== '').map((line) => JSON.parse(line) as LabReport);
}

/** Why a run was not good; each line begins with its seed. */
export function troublesOf({ anomalies, vacuous, failures }: LabReport): string[] {
  return [...anomalies, ...failures, ...vacuous];
}

export interface FaultResult {
  readonly runs: number;
  /** Failures that this fault may have caused. */
  readonly troubles: number;
}

/** The result of one fault in all runs. */
export function resultOf(fault: string, reports: readonly LabReport[]): FaultResult {
  let runs = 0;
  let troubles = 0;
  for (const report of reports) {
    const runsHere = report.runs[fault] ?? 0;
    runs += runsHere;
    // A broken promise is found at the end of a cluster's life, so each of its faults may be the cause. Other failures
    // name their fault.
    if (runsHere > 0) troubles += report.anomalies.length;
    troubles += [...report.failures, ...report.vacuous].filter((line) => line.includes(fault)).length;
  }
  return { runs, troubles };
}
