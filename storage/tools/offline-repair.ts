/**
 * Repairs everything that a data directory can repair without a node. It does what a start would do (recovery.ts: cut a
 * torn end, restore copies and headers, remove leftovers), and also restores sparse indexes and footers, which a node
 * only does when it reads them. Damage that only a peer can repair is reported and stays as it is.
 *
 * On a DryRunDisk, the same code shows what it would do. The caller must hold the lock.
 */

import { type Disk, joinPath } from '../disk/disk.ts';
import { isStorageError, isUnreadable } from '../disk/errors.ts';
import { Semaphore } from '../disk/semaphore.ts';
import { SpaceReserve } from '../disk/space-reserve.ts';
import { groupName, logsPath, removedLogPath, removeLeftovers, standingPath } from '../log/data-directory.ts';
import { FlushScheduler } from '../log/flush-scheduler.ts';
import { IDENTITY_NAME, type Identity, loadIdentity, storeIdentity } from '../log/identity.ts';
import { IndexTable } from '../log/index-table.ts';
import type { LogContext } from '../log/log-context.ts';
import { segmentHandles, withSegment } from '../log/open-segment.ts';
import { PackedFile } from '../log/packed-file.ts';
import { type Recovered, recover } from '../log/recovery.ts';
import { removeTree } from '../log/removed-logs.ts';
import { ScanBuffers } from '../log/scan-buffers.ts';
import { needsRepacking } from '../log/segment-copy.ts';
import { readIndex } from '../log/segment-reader.ts';
import { type Fault, scanProven } from '../log/segment-scan.ts';
import type { Segments } from '../log/segments.ts';
import type { StoredSegment } from '../log/stored-segment.ts';
import type { LogEnd } from '../log/witness.ts';
import { WriteBacklog } from '../log/write-backlog.ts';
import type { ByteCount, GroupId } from '../types.ts';
import { isBad, needsOf, type Unrepaired } from './file-report.ts';
import { inspectJournal } from './inspect-journal.ts';
import { replaceByCopy } from './replace-segment.ts';
import { replayJournal } from './replay-journal.ts';
import { findLoss, groupsIn } from './verify-standings.ts';

/** Repairs the directory and empties its journal, or repairs one log. Returns the damage that remains. */
export async function repairDirectory(disk: Disk, path: string, only?: GroupId): Promise<Unrepaired[]> {
  const unrepaired: Unrepaired[] = [];
  const identity = await repairIdentity(disk, path, unrepaired);
  if (identity === undefined) return unrepaired;
  const logs = logsPath(path);
  if ((await disk.stat(logs)) === undefined) {
    const what = 'the directory of the logs is missing';
    return [{ file: logs, groupId: undefined, position: undefined, indexes: undefined, what, needs: 'replica' }];
  }
  if (only === undefined) {
    for (const groupId of await removeLeftovers(disk, path)) await removeTree(disk, removedLogPath(path, groupId));
    unrepaired.push(...(await emptyJournal(disk, path)));
  }
  // A missing log may still have a standing.
  const groups = new Set([...(await groupsIn(disk, logs)), ...(await groupsIn(disk, standingPath(path)))]);
  for (const groupId of groups) {
    if (only !== undefined && groupId !== only) continue;
    unrepaired.push(...(await repairReplica(disk, path, identity, groupId)));
  }
  return unrepaired;
}

/** Replays and removes the journal. Returns its damage, which has put the logs in doubt. */
async function emptyJournal(disk: Disk, path: string): Promise<Unrepaired[]> {
  const { files } = await inspectJournal(disk, path);
  try {
    await replayJournal(disk, path);
  } catch (error) {
    // A log of a newer format keeps the journal in place, and is reported with the other logs.
    if (!isStorageError(error, 'UNSUPPORTED')) throw error;
  }
  return files.flatMap(({ file, findings }) =>
    findings
      .filter(({ state }) => isBad(state))
      .map(({ position, what }) => ({ file, groupId: undefined, position, indexes: undefined, what, needs: 'peer' })),
  );
}

/**
 * Repairs one log as a start would. A log that counts as lost because of its standing is not changed.
 * @param end Limits the work to recovery, which compares the log with its witness. The journal must be empty.
 */
export async function repairReplica(
  disk: Disk,
  path: string,
  identity: Identity,
  groupId: GroupId,
  end?: { readonly witnessed: LogEnd | undefined },
): Promise<Unrepaired[]> {
  const lost = await findLoss(disk, path, identity, groupId);
  if (lost !== undefined) return [lost];
  const context = contextOf(disk, path, identity, groupId);
  // The replica is rejoining, and a start creates its log again.
  if ((await disk.stat(context.directory)) === undefined) return [];
  try {
    const recovered = await recover(context, end?.witnessed);
    try {
      for (const file of recovered.unlisted) await disk.remove(file);
      return end === undefined ? await repairRecovered(context, recovered) : [];
    } finally {
      await recovered.segments.close();
      await recovered.hardState.close();
      await context.handles.closeAll();
    }
  } catch (error) {
    if (!isStorageError(error)) throw error;
    const { file = context.directory, position, message: what } = error;
    // Other failures of the disk say nothing about the content.
    if (!['CORRUPT', 'FOREIGN', 'UNSUPPORTED'].includes(error.code) && !isUnreadable(error)) throw error;
    return [{ file, groupId, position, indexes: undefined, what, needs: needsOf(error) }];
  }
}

async function repairIdentity(disk: Disk, path: string, unrepaired: Unrepaired[]): Promise<Identity | undefined> {
  const file = joinPath(path, IDENTITY_NAME);
  const refuse = (what: string, needs: Unrepaired['needs'] = 'replica', position?: ByteCount): undefined => {
    unrepaired.push({ file, groupId: undefined, position, indexes: undefined, what, needs });
    return undefined;
  };
  try {
    const found = await loadIdentity(disk, path);
    if (found === undefined) return refuse('the identity is missing');
    if (!found.isWhole) await storeIdentity(disk, path, found.identity);
    return found.identity;
  } catch (error) {
    if (!isStorageError(error, 'CORRUPT') && !isStorageError(error, 'UNSUPPORTED')) throw error;
    return refuse(error.message, needsOf(error), error.position);
  }
}

function contextOf(disk: Disk, path: string, identity: Identity, groupId: GroupId): LogContext {
  return {
    disk,
    directory: joinPath(logsPath(path), groupName(groupId)),
    own: { clusterId: identity.clusterId ?? '', groupId, diskUuid: identity.diskUuid },
    handles: segmentHandles(disk, 1),
    reads: new Semaphore(1),
    deletions: new Semaphore(1),
    scanBuffers: new ScanBuffers(),
    backlog: new WriteBacklog(),
    scheduler: new FlushScheduler(1),
    reserve: new SpaceReserve(disk, path),
  };
}

async function repairRecovered(context: LogContext, { segments, damage }: Recovered): Promise<Unrepaired[]> {
  for (const segment of segments.all()) {
    // Recovery has already checked the whole active segment.
    if (segment.isSealed) damage.note(segment, await repairSealed(context, segments, segment));
  }
  return damage.list().map(({ file, position, firstIndex, lastIndex }) => ({
    file,
    groupId: context.own.groupId,
    position,
    indexes: { first: firstIndex, last: lastIndex },
    what: `entries ${firstIndex}..${lastIndex} fail their checksum`,
    needs: 'peer',
  }));
}

/** Scans a sealed segment, and restores its derived data if its entries are intact. Returns the damage. */
async function repairSealed(
  { disk, own, handles }: LogContext,
  segments: Segments,
  segment: StoredSegment,
): Promise<readonly Fault[]> {
  let isRepacked = false;
  const damage = await withSegment(disk, segment.path, async (file) => {
    const marks = new IndexTable();
    const { faults } = await scanProven(file, own, segment, (...found) => marks.add(...found));
    // The marks of damaged entries would be missing, so the index waits until these are repaired.
    if (faults.length > 0) return faults;
    if (file instanceof PackedFile) {
      isRepacked = await needsRepacking(file, { own, segment });
    } else {
      const footer = await readIndex(segment, file);
      // An unreadable page cannot be written in place. A node's scrub replaces the file.
      if (footer.marks === undefined && !footer.isUnreadable) await segments.rewriteFooter(segment, marks.marks);
    }
    return [];
  });
  if (isRepacked) {
    await handles.drop(segment.path);
    await replaceByCopy({ disk, own, segment });
  }
  return damage;
}
