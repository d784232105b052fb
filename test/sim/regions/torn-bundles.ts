/** Cuts the power of a node that is writing several copied batches, so that only the first ones may survive. */
import type { Invariant } from '../invariants/view.ts';
import type { Region } from './region.ts';
import type { World } from './world.ts';

/** Power cuts per region. They must end, so that each step of the operator can. */
const CUTS_MAX = 6;

export function tornBundles(world: World, region: Region): Invariant {
  const random = world.plan.stream(`${region.name} torn-bundles`);
  const { flushMs } = world.plan.clusters.find(({ name }) => name === region.name)!;
  let cutsLeft = world.plan.has('torn-bundles') ? CUTS_MAX : 0;
  const isCopy = (groupId: number): boolean => region.isCopy(region.view.catalog.topicOfGroup(groupId)?.name ?? '');
  return {
    appended({ id }, { node }, entries) {
      if (cutsLeft === 0 || entries.length < 3 || !isCopy(id) || !random.chance(0.5)) return;
      world.scheduler.in(random.next() * 2 * flushMs, 'world', undefined, () => {
        if (cutsLeft === 0 || !region.cluster.restart(node, 'power', random.below(300))) return;
        cutsLeft -= 1;
        world.trace(() => `FAULT torn-bundles in ${region.name}`);
        world.count('torn-bundles');
      });
    },
    answered({ id }, { outcome }) {
      if (outcome.kind === 'appended' && outcome.partly !== undefined && isCopy(id)) world.count('bundle resumed');
    },
  };
}
