/**
 * `logdrive wal unpack`: makes the packed segments of a stopped node plain again and empties its journal, so that a
 * release before 0.4.0 can open it. It can be interrupted and run again. Exit code 1 if a file could not be unpacked.
 */

import { formatBytes, groupDigits } from '../../../src/base/format.ts';
import { UsageError } from '../../../src/base/usage-error.ts';
import { isStorageError, replayJournal, type UnpackResult, unpackLog } from '../../../storage/index.ts';
import type { Command } from '../../cli/command.ts';
import { EXIT_OTHER, ExitError } from '../../cli/exit.ts';
import { renderDocument } from '../../cli/render.ts';
import { LOG_FLAG, lockDirectory, openDirectory, rejectRunning, selectLogs, writingDisk } from './wal-directory.ts';

interface UnpackReport {
  readonly path: string;
  readonly isComplete: boolean;
  readonly files: readonly UnpackResult[];
}

export const walUnpack: Command = {
  flags: { log: LOG_FLAG },
  examples: [['$0 wal unpack ./data', 'prepare a stopped node for a downgrade']],
  run: async (invocation) => {
    const path = invocation.argument('data-dir');
    await rejectRunning(path, 'stop the node first');
    const found = await openDirectory(invocation, path);
    const logs = selectLogs(invocation, found);
    if (found.identity === undefined) throw new UsageError(`${path} has no readable identity: see logdrive wal verify`);
    const disk = writingDisk(path);
    const lock = await lockDirectory(invocation, disk, path);
    const files: UnpackResult[] = [];
    try {
      for (const { groupId } of logs) {
        for await (const result of unpackLog(disk, path, found.identity, groupId)) files.push(result);
      }
      if (invocation.text('log') === undefined) await replayJournal(disk, path);
    } catch (error) {
      if (!isStorageError(error, 'FULL')) throw error;
      invocation.terminal.warn(`logdrive: ${error.message}. Free some space and run this command again`);
      throw new ExitError(EXIT_OTHER);
    } finally {
      await lock.release();
    }
    const report: UnpackReport = { path, isComplete: files.every(({ kind }) => kind === 'unpacked'), files };
    invocation.terminal.out.writeText(renderDocument(invocation.output, report, () => describe(report)));
    if (!report.isComplete) throw new ExitError(EXIT_OTHER);
  },
};

function describe({ files, isComplete }: UnpackReport): string {
  const lines: string[] = [];
  let [count, before, after] = [0, 0, 0];
  for (const result of files) {
    if (result.kind === 'refused') lines.push(`not unpacked: ${result.file}: ${result.what}`);
    else [count, before, after] = [count + 1, before + result.packedBytes, after + result.bytes];
  }
  if (count > 0)
    lines.push(`unpacked segments: ${groupDigits(count)}, from ${formatBytes(before)} to ${formatBytes(after)}`);
  if (files.length === 0) lines.push('nothing to unpack');
  if (!isComplete)
    lines.push('start the node without wal.packAfterMs until it has repaired the damage, then run this again');
  return `${lines.join('\n')}\n`;
}
