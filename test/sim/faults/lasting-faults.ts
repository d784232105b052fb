/** Faults that begin early and last until the nodes recover. A run has at most one of them. */
import { CATALOG_GROUP } from '../../../src/machines/index.ts';
import type { Fault, FaultWorld } from './fault.ts';

export const LASTING_FAULTS: readonly Fault[] = [
  {
    // Usually a link of the catalog's leader.
    name: 'link-down',
    everyMs: 150,
    strike(world, random) {
      const { cluster, nodeIds } = world;
      if (cluster.network.hasLastingCut || nodeIds.length < 3) return false;
      const one = (random.chance(0.8) ? catalogLeaderOf(world) : undefined) ?? random.pick(nodeIds);
      cluster.network.cutUntilHealed(one, random.pick(nodeIds.filter((id) => id !== one)));
      return true;
    },
  },
  {
    // One node receives no entries of the catalog, from its leader or from a peer. All other messages arrive.
    name: 'catalog-lag',
    everyMs: 150,
    strike(world, random) {
      const { cluster, nodeIds } = world;
      if (cluster.network.staleNode !== undefined || nodeIds.length < 3) return false;
      cluster.network.staleNode = random.pick(nodeIds.filter((id) => id !== catalogLeaderOf(world)));
      return true;
    },
  },
];

function catalogLeaderOf({ cluster }: FaultWorld): string | undefined {
  return [...cluster.running()].find(({ partitions }) => partitions.get(CATALOG_GROUP)?.role === 'leader')?.id;
}
