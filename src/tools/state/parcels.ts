/**
 * The records of carried jobs, with one item for each parcel of the source. It changes only if a stream is deleted.
 *
 * They are exported after the jobs. A job that is exported as waiting therefore has its record in the log or in an
 * exported parcel, unless it has ended since. A job that is carried again meanwhile moves to a parcel with a higher id,
 * which the export reaches later. They are imported before the jobs, because a job without a record is left out.
 */

import { groupBy } from '../../base/group-by.ts';
import type { Client } from '../../client/index.ts';
import { OPTIONS_LEVEL } from '../../protocol/feature-level.ts';
import { recordsOfJobs, splitBatches } from '../../protocol/index.ts';
import { concurrently } from '../copy/concurrently.ts';
import { prepareForJobs } from '../copy/job-options.ts';
import type { ExportContext, FeatureState } from './feature-state.ts';
import type { ItemId } from './items.ts';
import { QUEUES } from './queue-items.ts';

export const PARCELS = 'parcels';

interface ParcelValue {
  readonly partition: number;
  /** Record batches in base64. */
  readonly batches: string;
}

export const parcelsState: FeatureState<ParcelValue> = {
  stages: ['prepare'],
  isSliced: true,
  exportState: QUEUES,

  importState: ({ client, conditions }, items) =>
    concurrently(
      groupBy(items, ({ topic }) => topic),
      async ([topic, ofTopic]) => {
        const ifCopy = conditions.get(topic);
        // A slice may be imported before the item of the level.
        await prepareForJobs(client, topic, false, ifCopy);
        for (const { value } of ofTopic) {
          if (value.batches !== '') await client.admin.run('importParcel', { topic, ...value, ifCopy });
        }
      },
    ),

  renamed: (value, names) => ({ ...value, batches: names.base64Of(value.batches) }),
};

export function isParcel({ feature }: Pick<ItemId, 'feature'>): boolean {
  return feature === PARCELS;
}

export async function hasParcels({ admin }: Client, topic: string, partition: number): Promise<boolean> {
  return (await admin.run('exportParcels', { topic, partition })).parcels.length > 0;
}

/** The offsets of the records in the parcels of a partition. It downloads all of them. */
export async function carriedOffsets({ admin }: Client, topic: string, partition: number): Promise<Set<number>> {
  const offsets = new Set<number>();
  if (((await admin.cluster()).featureLevel ?? 0) < OPTIONS_LEVEL) return offsets;
  for (let from = 0; ; ) {
    const [parcel] = (await admin.run('exportParcels', { topic, partition, from, batches: true })).parcels;
    if (parcel === undefined) return offsets;
    for (const batch of splitBatches(Buffer.from(parcel.batches ?? '', 'base64'))) {
      for (const { offset } of recordsOfJobs(batch).records) offsets.add(offset);
    }
    from = parcel.id + 1;
  }
}

export async function exportParcels(
  { client: { admin }, isKnown, write }: ExportContext,
  topic: string,
  partition: number,
): Promise<void> {
  const idOf = (id: number): ItemId => ({ feature: PARCELS, topic, key: `${partition}/${id}` });
  for (let from = 0; ; ) {
    const { parcels: listed } = await admin.run('exportParcels', { topic, partition, from });
    if (listed.length === 0) return;
    for (const { id } of listed) {
      if (id < from) continue;
      if (isKnown(idOf(id))) {
        await write([{ ...idOf(id), value: undefined }]);
        from = id + 1;
        continue;
      }
      // If the listed parcel was freed meanwhile, this is a later one.
      const [parcel] = (await admin.run('exportParcels', { topic, partition, from: id, batches: true })).parcels;
      if (parcel === undefined) return;
      await write([{ ...idOf(parcel.id), value: { partition, batches: parcel.batches } }]);
      from = parcel.id + 1;
    }
  }
}
