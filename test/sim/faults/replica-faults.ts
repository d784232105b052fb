/**
 * Faults that may remove everything a replica acknowledged: damage in the files that record its promises, and a disk
 * that is set back. They affect an unlucky machine while it is down. A disk that is set back leaves no evidence, so
 * that happens only while the other replicas hold everything that it acknowledged (harm.ts).
 */
import { spoil } from '../../support/spoil.ts';
import type { SimNode } from '../world/cluster.ts';
import { awhile, type Fault, type FaultWorld } from './fault.ts';
import { damageFile, damageIdentity, damageWitness, deleteFile, groupFiles, shortenFile } from './log-files.ts';

/** In a longer time, votes and groups nearly always change. */
const COPY_AGE_MS_MAX = 600;

const LOOK_AGAIN_MS = 10;

/** An old copy of a disk has forgotten no vote if this text is the same. */
function promises({ harm }: FaultWorld, node: SimNode): string {
  return JSON.stringify([node.process?.number, ...harm.hardStates(node.id)]);
}

export const REPLICA_FAULTS: readonly Fault[] = [
  {
    // Damages, shortens or deletes any file of a log. May also damage the identity and the witness.
    name: 'damage-while-down',
    everyMs: 1_500,
    strike({ cluster, harm, nodeIds }, random) {
      const node = cluster.node(harm.victim(nodeIds, random));
      if (node.process === undefined) return false;
      const groups = harm.spareGroups(node.id);
      cluster.restart(node.id, 'kill', awhile(random));
      const files = groupFiles(node, groups);
      if (files.length === 0) return false;
      for (const path of new Set(Array.from({ length: 1 + random.below(2) }, () => random.pick(files)))) {
        const how = random.below(5);
        if (how === 0) deleteFile(harm, node, path);
        else if (how === 1) shortenFile(harm, node, path, random);
        else damageFile(harm, node, path, (bytes) => spoil(bytes, random));
      }
      if (random.chance(0.3)) damageIdentity(node, random);
      if (random.chance(0.3)) damageWitness(harm, node, random);
      return true;
    },
  },
  {
    name: 'rollback',
    everyMs: 250,
    strike(world, random) {
      const { cluster, harm, later } = world;
      const node = cluster.node(harm.unlucky);
      // In a copy in which this machine alone is a majority, it would lead without any vote of others.
      if (node.process === undefined || !harm.isSpare(node.id)) return false;
      const copy = node.disk.afterCrash(random.below(2 ** 31));
      const before = promises(world, node);
      const check = (): void => {
        if (promises(world, node) !== before) return;
        if (!harm.isRedundant(node.id)) {
          later(LOOK_AGAIN_MS, check);
          return;
        }
        cluster.restart(node.id, 'kill', awhile(random));
        node.faults.hasLostFlushedData = true;
        harm.noteSilentLoss(node.id);
        cluster.restoreOldDisk(node.id, copy);
      };
      later(50 + random.below(COPY_AGE_MS_MAX), check);
      return true;
    },
  },
];
