/**
 * A cluster that the previous release has founded. It stays at that release's feature level, whatever the clients call,
 * until an operator upgrades it during or after the faults.
 */
import { FEATURE_LEVEL, LEVEL_MIN } from '../../src/protocol/feature-level.ts';
import type { SimClient } from './clients/client-world.ts';
import { retry } from './clients/operators.ts';
import { type View, Violation } from './invariants/view.ts';
import { untilOver } from './queues/settling.ts';

export const UPGRADE = 'upgrade';

export async function upgrade(it: SimClient, view: View, chaosMs: number): Promise<void> {
  const expectLevel = (level: number, when: string): void => {
    if (view.catalog.level !== level) throw new Violation(`the feature level is ${view.catalog.level} ${when}`);
  };
  await (it.random.chance(0.3) ? untilOver(it) : it.sleep(it.random.below(chaosMs)));
  expectLevel(LEVEL_MIN, 'before any upgrade');
  await retry(it, [], () => it.sdk.admin.upgradeCluster());
  expectLevel(FEATURE_LEVEL, 'after an acknowledged upgrade');
  it.count(it.world.isHealed ? 'upgrade after the faults' : 'upgrade during the faults');
}
