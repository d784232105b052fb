/** Tells the operator what a backup without a majority could not save from the remaining replicas. */
import { groupDigits } from '../../base/format.ts';
import { ignoring } from '../copy/refusal.ts';
import type { SavedPartition } from './format.ts';
import type { Saving } from './plan.ts';

export async function warnOfUnsaved(saving: Saving, name: string, saved: readonly SavedPartition[]): Promise<void> {
  const { lookups, report } = saving;
  const topic = await lookups.run('describeTopic', { topic: name }).catch(ignoring('TOPIC_NOT_FOUND'));
  for (const { partition, state, storedTail = 0 } of topic?.partitions.slice(0, saved.length) ?? []) {
    const what = `${name}/${partition}`;
    const { tail } = saved[partition]!;
    if (state !== 'ok') {
      const cause = state === 'damaged' ? 'the replica is damaged or being rebuilt' : 'this node has no open replica';
      report.warn(`${what}: ${cause}, so committed records may be missing. Save from the other survivors too.`);
    }
    if (storedTail > tail) {
      const offsets = `offsets [${groupDigits(tail)}, ${groupDigits(storedTail)})`;
      const advice = 'They may have been acknowledged: read them with `logdrive wal dump`.';
      report.warn(
        `${what}: ${offsets} are not saved, because the node does not know whether they are committed. ${advice}`,
      );
    }
  }
}
