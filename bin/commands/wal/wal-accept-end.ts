/**
 * `logdrive wal accept-end`: accepts the ends of a stopped node's logs as they are, so that its votes count in full
 * and its stopped partitions continue. It can be interrupted and run again.
 */
import { acceptEnd } from '../../../storage/index.ts';
import type { Command } from '../../cli/command.ts';
import { renderDocument } from '../../cli/render.ts';
import { CATALOG_LOG, CATALOG_WARNING, JOBS_WARNING } from '../cluster-accept-end.ts';
import { LOG_FLAG, lockDirectory, openDirectory, rejectRunning, selectLogs, writingDisk } from './wal-directory.ts';

export const walAcceptEnd: Command = {
  flags: { log: LOG_FLAG },
  examples: [['$0 wal accept-end ./data --log 7', 'let group 7 elect a leader without its lost replica']],
  run: async (invocation) => {
    const path = invocation.argument('data-dir');
    await rejectRunning(path, 'use `logdrive cluster accept-end --data-dir DIR`, or stop the node first');
    const logs = selectLogs(invocation, await openDirectory(invocation, path));
    const disk = writingDisk(path);
    const lock = await lockDirectory(invocation, disk, path);
    const accepted: number[] = [];
    try {
      for (const { groupId } of logs) if (await acceptEnd(disk, path, groupId)) accepted.push(groupId);
    } finally {
      await lock.release();
    }
    if (accepted.includes(CATALOG_LOG)) invocation.terminal.warn(CATALOG_WARNING);
    if (accepted.some((log) => log !== CATALOG_LOG)) invocation.terminal.warn(JOBS_WARNING);
    invocation.terminal.out.writeText(renderDocument(invocation.output, { path, accepted }, () => describe(accepted)));
  },
};

function describe(accepted: readonly number[]): string {
  if (accepted.length === 0) return 'no doubt is recorded; `logdrive wal verify` reports other damage\n';
  return (
    `accepted the end of these logs: ${accepted.join(', ')}\n` +
    'if an end was damaged, the next election may lose acknowledged records that only absent replicas hold\n'
  );
}
