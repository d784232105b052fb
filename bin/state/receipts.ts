/**
 * A receipt says that a cluster has imported an item of another one. If the item is missing later, a failback knows
 * that it was deleted. Receipts are rows of the mirrors' state, and end when their topic becomes a mirror's copy.
 */
import type { Client } from '../../src/client/index.ts';
import { concurrently } from '../copy/concurrently.ts';
import type { ItemId } from './items.ts';

/** The topic in which mirrors keep their state. */
export const STATE_TOPIC = 'logdrive-mirror';

export async function ensureStateTopic({ admin }: Client): Promise<void> {
  await admin.ensureTopic({ name: STATE_TOPIC, compaction: {} });
}

/** @param clusterId The cluster that has exported the item. */
export function receiptKeyOf(clusterId: string, id: ItemId): readonly [string, string, string, string, string] {
  return [clusterId, 'received', id.topic, id.feature, id.key];
}

export async function writeReceipts(client: Client, clusterId: string, ids: readonly ItemId[]): Promise<void> {
  await ensureStateTopic(client);
  const topic = client.topic(STATE_TOPIC);
  await concurrently(ids, async (id) => {
    await topic.append({ key: Buffer.from(receiptKeyOf(clusterId, id).join(' ')), value: Buffer.from('1') });
  });
}
