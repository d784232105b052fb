/** Finds the items about the jobs of one partition by their keys, because a mirror does not keep their values. */
import { admissionKeyOf, isAdmission } from './admission.ts';
import type { ItemId } from './items.ts';
import { isParcel } from './parcels.ts';
import { QUEUES } from './queue-items.ts';

/**
 * The result is in an order in which the items can be deleted. A partition's item goes before its spans, whose jobs
 * would otherwise count as settled, and the head of the job options goes before theirs.
 */
export function jobItemsOf(ids: readonly ItemId[], partition: number): readonly ItemId[] {
  const all = ids.filter((id) => {
    if (isParcel(id)) return id.key.startsWith(`${partition}/`);
    if (isAdmission(id)) return id.key.startsWith(admissionKeyOf(partition, ''));
    return id.feature === QUEUES && id.key.split('/')[1] === String(partition);
  });
  const isHead = ({ feature, key }: ItemId): boolean =>
    feature === QUEUES && (key.split('/').length === 2 || key === admissionKeyOf(partition, 'head'));
  return [...all.filter(isHead), ...all.filter((id) => !isHead(id))];
}
