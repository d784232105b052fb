import { vi } from 'vitest';
import { Groups } from '../../../../src/features/groups/index.ts';
import { openNode } from '../../../server/support/real-node.ts';

/** Starts a node with a lost commit of the group `billing`, and an open transaction of `shop/1`. @returns its URL. */
export async function nodeWithTransactions(): Promise<string> {
  const node = await openNode();
  const broker = node.broker!;
  await broker.run('createTopic', { name: 'orders' });
  const member = { group: 'billing', consumer: 'c1' };
  const { partitions } = await broker.run('syncConsumer', { ...member, topics: ['orders'], waitMs: 10_000 });
  const batch = { topic: 'orders', partition: 0, grant: partitions[0]!.grant, from: 0, next: 1 };
  // The coordinator's log loses the entry of step 4.
  using _settle = vi.spyOn(Groups.prototype, 'settle').mockResolvedValue({});
  await broker.run('commitBatch', { ...member, ...batch, records: [{ topic: 'orders', value: 'a' }] });
  const writer = { id: 'shop/1', epoch: 0 };
  await broker.transact({ kind: 'init', ...writer, producerId: 0, timeoutMs: 600_000, freshId: 7 }, 'any');
  await broker.transact({ kind: 'open', ...writer, producerId: 7 }, 'any');
  return node.httpUrl!;
}
