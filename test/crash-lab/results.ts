/** The runs of the lab, as results.md shows them. `UPDATE_DOCS=1` writes the page again (results.test.ts). */
import { isGood, type LabReport } from '../../src/tools/crash-lab/report.ts';

export function runsText(reports: readonly LabReport[]): string {
  const sum = (of: (report: LabReport) => number): number => reports.reduce((total, each) => total + of(each), 0);
  return [
    `${count(sum(({ episodes }) => episodes))} clusters acknowledged ${count(sum(({ acked }) => acked))} records; ` +
      `${sum(({ anomalies }) => anomalies.length)} records were lost, duplicated, reordered, skipped or changed.`,
    '',
    '| Commit | First seed | Minutes | Clusters | Records acknowledged | Recovery time: median, longest | Result |',
    '| --- | ---: | ---: | ---: | ---: | ---: | --- |',
    ...reports.map(runRow),
  ].join('\n');
}

function runRow(report: LabReport): string {
  const { median, most } = report.recoveredMs;
  const { anomalies, failures, vacuous, notRun } = report;
  const result = isGood(report)
    ? 'every promise was kept'
    : `**not good**: ${anomalies.length} broken promises, ${failures.length} failed clusters, ` +
      `${vacuous.length} faults without effect`;
  const skipped = Object.keys(notRun).map((group) => `; not run: ${group}`);
  const cells = [
    report.commit,
    String(report.seed),
    report.minutes.toFixed(1),
    count(report.episodes),
    count(report.acked),
    `${seconds(median)}, ${seconds(most)}`,
    result + skipped.join(''),
  ];
  return `| ${cells.join(' | ')} |`;
}

function count(value: number): string {
  return value.toLocaleString('en-US');
}

function seconds(ms: number): string {
  return `${(ms / 1_000).toFixed(1)} s`;
}
