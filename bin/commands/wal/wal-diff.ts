/**
 * `logdrive wal diff A B`: compares the logs of two nodes entry by entry. Replicas may legally differ in some ways, for
 * example at their end; exit code 1 means that they contradict each other. Read-only.
 */

import { groupDigits } from '../../../src/base/format.ts';
import { UsageError } from '../../../src/base/usage-error.ts';
import { type Difference, type DirectoryReport, diffLogs, type LogDiff, NodeDisk } from '../../../storage/index.ts';
import type { Command } from '../../cli/command.ts';
import { EXIT_OTHER, ExitError } from '../../cli/exit.ts';
import { renderDocument } from '../../cli/render.ts';
import { LOG_FLAG, openDirectory, selectLogs } from './wal-directory.ts';

interface DiffReport {
  readonly a: string;
  readonly b: string;
  readonly isLegal: boolean;
  readonly logs: readonly LogDiff[];
  /** Logs that only one node has. That is legal, because not every node has a replica of every partition. */
  readonly onlyInA: readonly number[];
  readonly onlyInB: readonly number[];
}

export const walDiff: Command = {
  flags: { log: LOG_FLAG },
  examples: [['$0 wal diff ./n1 ./n2 --log 3', 'compare two replicas of log 3']],
  run: async (invocation) => {
    const [pathA, pathB] = [invocation.argument('data-dir-a'), invocation.argument('data-dir-b')];
    const [a, b] = [await openDirectory(invocation, pathA), await openDirectory(invocation, pathB)];
    checkSameCluster(a, b);
    const disk = new NodeDisk();
    const [logsA, logsB] = [selectLogs(invocation, a), selectLogs(invocation, b)];
    const logs: LogDiff[] = [];
    for (const log of logsA) {
      const other = logsB.find(({ groupId }) => groupId === log.groupId);
      if (other !== undefined) logs.push(await diffLogs({ disk, log }, { disk, log: other }));
    }
    const without = (some: typeof logsA, others: typeof logsA): number[] =>
      some.map(({ groupId }) => groupId).filter((id) => !others.some(({ groupId }) => groupId === id));
    const isLegal = logs.every(({ differences }) => differences.every((one) => one.isLegal));
    const [onlyInA, onlyInB] = [without(logsA, logsB), without(logsB, logsA)];
    const report: DiffReport = { a: pathA, b: pathB, isLegal, logs, onlyInA, onlyInB };
    invocation.terminal.out.writeText(renderDocument(invocation.output, report, () => describe(report)));
    if (!isLegal) throw new ExitError(EXIT_OTHER);
  },
};

function checkSameCluster(a: DirectoryReport, b: DirectoryReport): void {
  const [first, second] = [a.identity?.clusterId, b.identity?.clusterId];
  if (first === undefined || second === undefined || first === second) return;
  throw new UsageError(
    `${a.path} belongs to cluster ${first}, but ${b.path} to ${second}: their logs cannot be compared`,
  );
}

function describe(report: DiffReport): string {
  const lines = report.logs.flatMap(describeLog);
  if (report.onlyInA.length > 0) lines.push(`only in A: logs ${report.onlyInA.join(', ')}`);
  if (report.onlyInB.length > 0) lines.push(`only in B: logs ${report.onlyInB.join(', ')}`);
  lines.push(report.isLegal ? 'the logs are consistent' : 'the logs contradict each other');
  return `A ${report.a}\nB ${report.b}\n${lines.join('\n')}\n`;
}

function describeLog({ groupId, equal, divergence, differences }: LogDiff): string[] {
  const sign = ({ isLegal, what }: Difference): string => `  ${isLegal ? ' ' : '!'} ${what}`;
  const head = `log ${groupId}: ${groupDigits(equal)} equal entries`;
  if (divergence === undefined) return [head, ...differences.map(sign)];
  const { index, a, b } = divergence;
  const chain = ({ high, low }: typeof a.chain): string =>
    high.toString(16).padStart(8, '0') + low.toString(16).padStart(8, '0');
  const [ofA, ofB] = [a, b].map((entry) => `term ${entry.term} chain ${chain(entry.chain)}`);
  const where = `first difference at index ${index}: A has ${ofA}, B has ${ofB}`;
  return [head, `  ${where}`, ...differences.map(sign)];
}
