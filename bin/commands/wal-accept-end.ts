/**
 * `logdrive wal accept-end`: declares that the logs of a stopped node have lost nothing at their ends, so that its
 * votes count in full again. It can be interrupted and run again.
 */
import { acceptEnd } from '../../storage/index.ts';
import type { Command } from '../cli/command.ts';
import { renderDocument } from '../cli/render.ts';
import { LOG_FLAG, lockDirectory, openDirectory, rejectRunning, selectLogs, writingDisk } from './wal-directory.ts';

export const walAcceptEnd: Command = {
  flags: { log: LOG_FLAG },
  examples: [['$0 wal accept-end ./data --log 7', 'let group 7 elect a leader without its lost replica']],
  run: async (invocation) => {
    const path = invocation.argument('data-dir');
    await rejectRunning(path, 'stop the node first');
    const logs = selectLogs(invocation, await openDirectory(invocation, path));
    const disk = writingDisk(path);
    const lock = await lockDirectory(invocation, disk, path);
    const accepted: number[] = [];
    try {
      for (const { groupId } of logs) if (await acceptEnd(disk, path, groupId)) accepted.push(groupId);
    } finally {
      await lock.release();
    }
    invocation.terminal.out.writeText(renderDocument(invocation.output, { path, accepted }, () => describe(accepted)));
  },
};

function describe(accepted: readonly number[]): string {
  if (accepted.length === 0)
    return 'no doubt is recorded; after a crash, start the node once so that it checks its logs\n';
  return (
    `accepted the end of these logs: ${accepted.join(', ')}\n` +
    'if an end was damaged, the next election may lose acknowledged records that only absent replicas hold\n'
  );
}
