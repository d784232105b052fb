/**
 * Faults that may remove everything a replica acknowledged: damage in the files that record its promises, and a disk
 * that is set back. They affect an unlucky machine while it is down. A disk that is set back leaves no evidence, so
 * that happens only while the other replicas hold everything that it acknowledged (harm.ts).
 */
import { spoil } from '../../support/spoil.ts';
import type { SimNode } from '../world/cluster.ts';
import { awhile, type Fault, type FaultWorld } from './fault.ts';
import { damageFile, damageWitness } from './log-files.ts';

/** In a longer time, votes and groups nearly always change. */
const COPY_AGE_MS_MAX = 600;

const LOOK_AGAIN_MS = 10;

/** An old copy of a disk has forgotten no vote if this text is the same. */
function promises({ harm }: FaultWorld, node: SimNode): string {
  return JSON.stringify([node.process?.number, ...harm.hardStates(node.id)]);
}

export const REPLICA_FAULTS: readonly Fault[] = [
  {
    // Damages any file of a log or about it: term and vote, manifest, active segment, witness.
    name: 'damage-while-down',
    everyMs: 1_500,
    strike({ cluster, harm, nodeIds }, random) {
      const node = cluster.node(harm.victim(nodeIds, random));
      if (node.process === undefined) return false;
      const names = harm.spareGroups(node.id).map((group) => String(group).padStart(10, '0'));
      cluster.restart(node.id, 'kill', awhile(random));
      const files = node.disk.files().filter((path) => names.some((name) => path.includes(name)));
      const kept = files.filter((path) => node.disk.peek(path).length > 0);
      if (kept.length === 0) return false;
      for (let count = 1 + random.below(2); count > 0; count -= 1) {
        damageFile(harm, node, random.pick(kept), (bytes) => spoil(bytes, random));
      }
      if (random.chance(0.3)) damageWitness(node, random);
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
        cluster.restoreOldDisk(node.id, copy);
      };
      later(50 + random.below(COPY_AGE_MS_MAX), check);
      return true;
    },
  },
];
