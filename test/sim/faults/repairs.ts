/** Finds the replicas whose damage is repaired, and moves the damage on to another machine. */

import { verifyFiles, verifyStart } from '../../../storage/tools/verify.ts';
import { DATA_PATH, type SimNode } from '../world/cluster.ts';
import type { Fault, FaultWorld } from './fault.ts';
import { journalFiles } from './journal-files.ts';
import { groupFiles } from './log-files.ts';

/** Whether `logdrive wal verify` finds no damage in the flushed files of a log. The node may not have read them yet. */
async function isSoundOnDisk(node: SimNode, groupId: number): Promise<boolean> {
  // The copy has no unreadable sectors.
  const paths = [...groupFiles(node, [groupId]), ...journalFiles(node).map(({ path }) => path)];
  if (!paths.every((path) => node.disk.isReadable(path))) return false;
  const disk = node.disk.flushedCopy();
  for await (const { state } of verifyFiles(disk, DATA_PATH, groupId)) {
    if (state !== 'sound' && state !== 'derived' && state !== 'leftover') return false;
  }
  return (await verifyStart(disk, DATA_PATH, groupId))?.start === 'opens';
}

async function findRepairs({ cluster, harm }: FaultWorld): Promise<void> {
  for (const node of cluster.running()) {
    for (const groupId of harm.damagedGroups(node.id)) {
      const hasMovedAway = groupFiles(node, [groupId]).length === 0 && harm.hasLeft(node.id, groupId);
      const takesPart = node.partitions.get(groupId)?.isClosed === false && harm.hasRecovered(node.id, groupId);
      if (hasMovedAway || (takesPart && (await isSoundOnDisk(node, groupId)))) harm.noteRepair(node.id, groupId);
    }
  }
}

export const MOVING_DAMAGE: Fault = {
  name: 'moving-damage',
  everyMs: 300,
  strike(world, random) {
    const { harm, nodeIds } = world;
    // These promises settle within this event, and a rejection fails the run.
    void findRepairs(world).then(() => {
      const targets = nodeIds.filter((id) => harm.spareGroups(id).length > 0);
      if (targets.length > 0) harm.unlucky = random.pick(targets);
    });
    return true;
  },
};
