/** ledger.jsonl has one line per mutant: the last recorded run that found it. main.ts writes the file. */
import { readFileSync, renameSync, writeFileSync } from 'node:fs';
import { MUTANTS } from './all.ts';

export const LEDGER = 'test/sim/mutants/ledger.jsonl';

export interface Finding {
  readonly id: string;
  /** The kind of the seed's failure. */
  readonly foundBy: string;
  readonly seed: number;
  /** The code that ran, with a '+' if the checkout had changes. A rebase may take it out of the history. */
  readonly commit: string;
}

export function readLedger(file: string): Finding[] {
  const lines = readFileSync(file, 'utf8').split('\n');
  return lines.filter((line) => line !== '').map((line) => JSON.parse(line) as Finding);
}

/** Replaces the line of one mutant, and drops the lines of mutants that no longer exist. */
export function record(file: string, finding: Finding): void {
  // Another process may be recording too, so the file is read again, and is never seen half written.
  const findings = new Map([...readLedger(file), finding].map((each) => [each.id, each]));
  const kept = MUTANTS.flatMap(({ id }) => findings.get(id) ?? []);
  const draft = `${file}.${process.pid}`;
  writeFileSync(draft, kept.map((each) => `${JSON.stringify(each)}\n`).join(''));
  renameSync(draft, file);
}

/** A failure in one word, or the anomalies that the history checker names. */
export function summaryOf(failure: string): string {
  const anomalies = [...failure.matchAll(/^([a-z-]+) in \S+: /gm)].map((match) => match[1]!);
  if (anomalies.length > 0) return `judge: ${[...new Set(anomalies)].slice(0, 3).join(', ')}`;
  return failure.split(':')[0]!;
}
