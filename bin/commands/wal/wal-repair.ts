/**
 * `logdrive wal repair`: repairs the data directory of a stopped node as far as that is possible without other nodes:
 * torn ends, damaged copies and headers, missing sparse indexes, leftover files. It also empties the journal. With
 * --dry-run it only prints the steps. Damaged entries are not changed: a running node fetches them from its peers.
 */
import { basename } from 'node:path';
import { groupDigits } from '../../../src/base/format.ts';
import {
  type DiskStep,
  DryRunDisk,
  type FileReport,
  repairDirectory,
  type Unrepaired,
} from '../../../storage/index.ts';
import type { Command } from '../../cli/command.ts';
import { EXIT_OTHER, ExitError } from '../../cli/exit.ts';
import { renderDocument } from '../../cli/render.ts';
import { LOG_FLAG, lockDirectory, openDirectory, rejectRunning, selectLogs, writingDisk } from './wal-directory.ts';

interface RepairReport {
  readonly path: string;
  readonly isDryRun: boolean;
  readonly steps: readonly DiskStep[];
  readonly unmended: readonly Unrepaired[];
}

export const walRepair: Command = {
  flags: { log: LOG_FLAG, 'dry-run': { kind: 'switch', description: 'Print the steps without making changes.' } },
  run: async (invocation) => {
    const path = invocation.argument('data-dir');
    const isDryRun = invocation.isOn('dry-run');
    await rejectRunning(path, 'stop the node first. A start of the node makes the same repairs');
    const found = await openDirectory(invocation, path);
    const only = invocation.text('log') === undefined ? undefined : selectLogs(invocation, found)[0]!.groupId;
    const disk = writingDisk(path);
    const lock = isDryRun ? undefined : await lockDirectory(invocation, disk, path);
    try {
      const dryRun = new DryRunDisk(disk);
      const unmended = await repairDirectory(dryRun, path, only);
      const report: RepairReport = { path, isDryRun, steps: dryRun.steps, unmended };
      // The report is printed before the repair, so that the operator knows the steps if the disk fails in between.
      invocation.terminal.out.writeText(
        renderDocument(invocation.output, report, () => describe(report, only === undefined ? found.journal : [])),
      );
      if (!isDryRun) {
        await invocation.terminal.out.flushed();
        await repairDirectory(disk, path, only);
      }
      if (unmended.length > 0) throw new ExitError(EXIT_OTHER);
    } finally {
      await lock?.release();
    }
  },
};

function describe({ isDryRun, steps, unmended }: RepairReport, journal: readonly FileReport[]): string {
  const lines = steps.map((step) => `${isDryRun ? 'would ' : ''}${describeStep(step, journal)}`);
  if (steps.length === 0) lines.push('nothing to repair');
  for (const one of unmended) lines.push(...describeUnrepaired(one));
  return `${lines.join('\n')}\n`;
}

function describeStep(step: DiskStep, journal: readonly FileReport[]): string {
  switch (step.kind) {
    case 'cut':
      return `cut ${groupDigits(step.bytes)} bytes off ${step.file} at byte ${step.position}`;
    case 'write':
      if (basename(step.file) === 'identity')
        return `update the list of journal files in ${step.file} at byte ${step.position}`;
      return `write ${groupDigits(step.bytes)} bytes into ${step.file} at byte ${step.position}`;
    case 'replace':
      return `replace ${step.file} from its intact copy (${groupDigits(step.bytes)} bytes)`;
    case 'create':
      return `create ${step.file}`;
    case 'remove':
      if (journal.some(({ file }) => file === step.file)) return `remove the replayed journal file ${step.file}`;
      return `remove the leftover file ${step.file}`;
  }
}

function describeUnrepaired(unmended: Unrepaired): string[] {
  const { file, position, what } = unmended;
  const where = `${file}${position === undefined ? '' : `:${position}`}`;
  return [`not repaired: ${where}: ${what}`, `  ${adviceOn(unmended)}`];
}

function adviceOn({ needs, groupId }: Unrepaired): string {
  switch (needs) {
    case 'peer':
      return groupId === undefined
        ? 'start the node with this release: it fetches the lost entries from its peers'
        : 'start the node: it fetches the entries from its peers. Nothing was removed';
    case 'version':
      return 'start the version of logdrive that wrote it';
    case 'replica':
      return groupId === undefined
        ? 'replace the node by a new one with an empty data directory; keep this directory until that is done'
        : 'start the node: it recreates this log from the other replicas; if there are none, the partition is stopped';
  }
}
