/**
 * Checks the standings of a data directory for `logdrive wal verify`: which replicas take part, and which have lost a
 * log.
 */

import { type Disk, joinPath } from '../disk/disk.ts';
import { isStorageError } from '../disk/errors.ts';
import { isTemporary } from '../disk/small-file.ts';
import { groupIdOf, groupName, hadStanding, loadWitness, logsPath, standingPath } from '../log/data-directory.ts';
import type { Identity } from '../log/identity.ts';
import { decodeStanding, loadStanding } from '../log/standing.ts';
import type { GroupId } from '../types.ts';
import {
  type FileReport,
  type Finding,
  missing,
  needsOf,
  readTwoCopies,
  reportOn,
  type Unrepaired,
  uncountedFile,
} from './file-report.ts';

const REJOINS =
  'a node sets the log aside, and takes no part in its group until it has copied the log from the other replicas';

/** Reports on all standings, or on that of group `only`. A log without a standing is reported too. */
export async function* verifyStandings(
  disk: Disk,
  path: string,
  identity: Identity | undefined,
  only?: GroupId,
): AsyncGenerator<FileReport> {
  const standings = standingPath(path);
  const logs = await groupsIn(disk, logsPath(path));
  const found = new Set<GroupId>();
  for (const name of await namesIn(disk, standings)) {
    const groupId = groupIdOf(name);
    if (only !== undefined && groupId !== only) continue;
    const file = joinPath(standings, name);
    const bytes = (await disk.stat(file))?.bytes ?? 0;
    if (groupId === undefined) {
      yield uncountedFile(file, isTemporary(name), undefined, bytes);
      continue;
    }
    found.add(groupId);
    const { content, findings } = await readTwoCopies(disk, file, decodeStanding, REJOINS);
    if (findings.every(({ state }) => state === 'mendable')) {
      findings.push(...checkContent(content, file, { groupId, identity, hasLog: logs.has(groupId) }));
    }
    yield reportOn({ file, kind: 'standing', groupId, bytes }, findings);
  }
  for (const groupId of logs) {
    if (found.has(groupId) || (only !== undefined && groupId !== only)) continue;
    const file = joinPath(standings, groupName(groupId));
    if (identity !== undefined && (await isUnused(disk, path, identity, groupId))) {
      const what = 'the creation of the log was interrupted before it took part';
      const remedy = 'a start creates its standing';
      yield reportOn({ file, kind: 'standing', groupId, bytes: 0 }, [{ state: 'leftover', what, remedy }]);
    } else yield missing(file, 'standing', groupId, REJOINS);
  }
}

/** Checks the content of an intact standing. */
function checkContent(
  content: Uint8Array,
  file: string,
  own: { readonly groupId: GroupId; readonly identity: Identity | undefined; readonly hasLog: boolean },
): Finding[] {
  const standing = decodeStanding(content, file)?.standing;
  if (standing === undefined) return [];
  const { diskUuid, groupId, marker } = standing;
  if (groupId !== own.groupId || (own.identity !== undefined && diskUuid !== own.identity.diskUuid)) {
    return [
      {
        state: 'damaged',
        what: `it belongs to group ${groupId} on disk ${diskUuid}`,
        remedy: 'move it back to the disk and group that it belongs to',
      },
    ];
  }
  if (marker !== undefined) {
    const remedy = 'it takes no part until it has rejoined, which needs a majority of the other replicas';
    return [{ state: 'damaged', what: `the replica is rejoining: ${marker.reason}`, remedy }];
  }
  return own.hasLog ? [] : [{ state: 'damaged', what: 'the log of the group is missing', remedy: REJOINS }];
}

/** The reason why a start treats the log of a group as lost, whatever its files contain; undefined when it does not. */
export async function findLoss(
  disk: Disk,
  path: string,
  identity: Identity,
  groupId: GroupId,
): Promise<Unrepaired | undefined> {
  const { diskUuid } = identity;
  const file = joinPath(standingPath(path), groupName(groupId));
  const lost = (what: string, needs: Unrepaired['needs'] = 'replica'): Unrepaired => {
    return { file, groupId, position: undefined, indexes: undefined, what, needs };
  };
  try {
    const standing = await loadStanding(disk, standingPath(path), groupName(groupId), { diskUuid, groupId });
    if (standing === undefined)
      return (await isUnused(disk, path, identity, groupId)) ? undefined : lost('it is missing');
    const hasLog = (await disk.stat(joinPath(logsPath(path), groupName(groupId)))) !== undefined;
    return hasLog || standing.marker !== undefined ? undefined : lost('the log of the group is missing');
  } catch (error) {
    if (!isStorageError(error)) throw error;
    return lost(error.message, needsOf(error));
  }
}

/** Whether the creation of a log was interrupted: it has no term, and nothing shows that it ever had a standing. */
async function isUnused(disk: Disk, path: string, identity: Identity, groupId: GroupId): Promise<boolean> {
  const directory = joinPath(logsPath(path), groupName(groupId));
  const own = { clusterId: identity.clusterId ?? '', groupId, diskUuid: identity.diskUuid };
  try {
    return !(await hadStanding({ disk, directory, own }, await loadWitness(disk, path)));
  } catch (error) {
    if (isStorageError(error)) return false;
    throw error;
  }
}

/** A log that was set aside while its replica rejoins. */
export function reportSetAside(path: string, groupId: GroupId | undefined): FileReport {
  const remedy = 'it is removed when the replica has rejoined';
  return reportOn({ file: path, kind: 'leftover', groupId, bytes: 0 }, [
    { state: 'leftover', what: 'a lost log, set aside as it was found', remedy },
  ]);
}

/** The groups that have a file or directory here. */
export async function groupsIn(disk: Disk, directory: string): Promise<Set<GroupId>> {
  return new Set((await namesIn(disk, directory)).map(groupIdOf).filter((groupId) => groupId !== undefined));
}

async function namesIn(disk: Disk, directory: string): Promise<string[]> {
  if ((await disk.stat(directory)) === undefined) return [];
  return (await disk.list(directory)).map(({ name }) => name);
}
