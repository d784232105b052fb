/** Replays the journal of a stopped node. The caller must hold the lock, or pass a DryRunDisk. */

import { type Disk, joinPath } from '../disk/disk.ts';
import { Semaphore } from '../disk/semaphore.ts';
import { SpaceReserve } from '../disk/space-reserve.ts';
import { Journal } from '../journal/journal.ts';
import { groupName, groupsWithLog, loadWitness, logsPath } from '../log/data-directory.ts';
import { FlushScheduler } from '../log/flush-scheduler.ts';
import { loadIdentity, overwriteIdentity } from '../log/identity.ts';
import { segmentHandles } from '../log/open-segment.ts';
import { ScanBuffers } from '../log/scan-buffers.ts';
import { WriteBacklog } from '../log/write-backlog.ts';

/** Moves all journaled entries to their segments and removes the journal, as a start and a graceful shutdown would. */
export async function replayJournal(disk: Disk, path: string): Promise<void> {
  const identity = (await loadIdentity(disk, path))?.identity;
  if (identity === undefined) return;
  const { clusterId = '', diskUuid } = identity;
  const shared = { disk, scheduler: new FlushScheduler(1), reserve: new SpaceReserve(disk, path) };
  const journal = new Journal({
    ...shared,
    path,
    witness: await loadWitness(disk, path),
    groups: () => groupsWithLog(disk, path),
    contextOf: (groupId) => ({
      ...shared,
      directory: joinPath(logsPath(path), groupName(groupId)),
      own: { clusterId, groupId, diskUuid },
      handles: segmentHandles(disk, 1),
      reads: new Semaphore(1),
      deletions: new Semaphore(1),
      scanBuffers: new ScanBuffers(),
      backlog: new WriteBacklog(),
    }),
    storeList: (files) => overwriteIdentity(disk, path, { ...identity, journal: files }),
    // close() throws the same error.
    onFatal: () => undefined,
  });
  await disk.syncDirectory(path);
  await journal.load(identity.journal ?? []);
  await journal.close();
}
