/**
 * The archive of a run with forks. The ends of logs are destroyed right after records have left the disks, and the
 * oracle of forks then expects every record before the loss.
 */
import type { ArchivePlan } from '../archive/plan.ts';
import { SimStore } from '../archive/store.ts';
import type { Place } from './records.ts';
import type { World } from './world.ts';

/** Long enough for one step of the archive: an upload, or an eviction. */
const STEP_MS = 400;

export function attachStore(world: World, plan: ArchivePlan): void {
  const count = (effect: string): void => world.count(effect);
  new SimStore({ plan, hasFaults: () => false, count, trace: (line) => world.trace(line) }).attach(world.cluster);
}

/** Seals once, so that the rows are at the end of the log, or twice, so that a snapshot has them. */
export async function archiveRecords(world: World, places: readonly Place[]): Promise<void> {
  for (let seals = world.plan.archive!.random.pick([1, 1, 2]); seals > 0; seals -= 1) {
    for (const { name: topic, partition } of places)
      await world.ask('a snapshot', (api) => api.run('takeSnapshot', { topic, partition }));
    await world.sleep(STEP_MS);
  }
  const { partitions } = await world.ask('the topic', (api) => api.run('describeTopic', { topic: places[0]!.name }));
  if (partitions.some(({ archived, earliest = 0 }) => (archived?.firstLocalOffset ?? 0) > earliest))
    world.count('records only in the archive');
}
