import { vi } from 'vitest';
import { Groups } from '../../../../src/features/groups/index.ts';
import { openNode } from '../../../server/support/real-node.ts';

/** Starts a node with a lost commit of the group `billing`. @returns its URL. */
export async function nodeWithLostCommit(): Promise<string> {
  const node = await openNode();
  const broker = node.broker!;
  await broker.run('createTopic', { name: 'orders' });
  const member = { group: 'billing', consumer: 'c1' };
  const { partitions } = await broker.run('syncConsumer', { ...member, topics: ['orders'], waitMs: 10_000 });
  const batch = { topic: 'orders', partition: 0, grant: partitions[0]!.grant, from: 0, next: 1 };
  // The coordinator's log loses the entry of step 4.
  using _settle = vi.spyOn(Groups.prototype, 'settle').mockResolvedValue({});
  await broker.run('commitBatch', { ...member, ...batch, records: [{ topic: 'orders', value: 'a' }] });
  return node.httpUrl!;
}
