/** The report of a run: verdict, counts, and skipped groups. */
import type { FaultGroup } from './faults/fault.ts';

export interface EpisodeReport {
  readonly seed: number;
  readonly disk: string;
  readonly network: string;
  readonly acked: number;
  readonly unknown: number;
  readonly delivered: number;
  readonly faults: readonly {
    readonly name: string;
    readonly group: FaultGroup;
    readonly events: number;
    readonly tookEffect: boolean;
    readonly detail: string;
    /** Time from the end of the fault until all nodes were ready and appends succeeded. */
    readonly recoveredMs: number;
  }[];
  /** Violations of guarantees. */
  readonly anomalies: readonly string[];
  /** Reasons why the episode is not significant. */
  readonly vacuous: readonly string[];
}

export interface LabReport {
  readonly commit: string;
  readonly machine: string;
  readonly seed: number;
  readonly minutes: number;
  readonly episodes: number;
  readonly acked: number;
  readonly delivered: number;
  /** Number of events by group. Killing all three nodes counts as three. */
  readonly events: Readonly<Record<string, number>>;
  /** Number of runs by name of the fault. */
  readonly runs: Readonly<Record<string, number>>;
  readonly anomalies: readonly string[];
  readonly vacuous: readonly string[];
  readonly failures: readonly string[];
  readonly notRun: Readonly<Record<string, string>>;
  readonly recoveredMs: { readonly median: number; readonly most: number };
}

/** True if there were no violations and failures, and every planned fault had an effect. */
export function isGood({ anomalies, vacuous, failures }: LabReport): boolean {
  return anomalies.length + vacuous.length + failures.length === 0;
}

export function renderReport(report: LabReport): string {
  const { episodes, acked, delivered, events, anomalies, vacuous, failures, notRun, recoveredMs } = report;
  const counts = Object.entries(events).map(([group, count]) => `${group} ${count}`);
  const list = (title: string, lines: readonly string[]): string[] =>
    lines.length === 0 ? [] : [title, ...lines.map((line) => `  ${line}`)];
  return [
    isGood(report) ? 'verdict: every guarantee was kept' : 'verdict: FAILED',
    `episodes ${episodes}, seed ${report.seed}, ${report.minutes.toFixed(1)} minutes, commit ${report.commit}`,
    `acknowledged ${acked} records, delivered ${delivered}`,
    `events: ${counts.join(', ') || 'none'}`,
    `recovery time after a fault: median ${recoveredMs.median.toFixed(0)} ms, maximum ${recoveredMs.most.toFixed(0)} ms`,
    ...list(
      'runs of each fault:',
      Object.entries(report.runs).map(([name, count]) => `${count} x ${name}`),
    ),
    ...list('violated guarantees:', anomalies),
    ...list('not significant:', vacuous),
    ...list('failed:', failures),
    ...list(
      'not run on this machine:',
      Object.entries(notRun).map(([group, why]) => `${group}: ${why}`),
    ),
    '',
  ].join('\n');
}
