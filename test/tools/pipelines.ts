/** Commits of groups with output, one at a time and without a running consumer. */
import { type Client, utf8 } from '../../src/client/index.ts';
import type { AssignedPartition } from '../../src/protocol/index.ts';

export interface Stage {
  readonly group?: string;
  readonly input?: string;
  readonly targets?: readonly string[];
  /** Further fields of each output record. */
  readonly fields?: object;
}

/** Makes the consumer `c1` the owner of the input. @returns its first partition. */
export async function join({ admin }: Client, group = 'billing', input = 'orders'): Promise<AssignedPartition> {
  const joining = { group, consumer: 'c1', topics: [input], waitMs: 10_000, sessionMs: 120_000 };
  return (await admin.run('syncConsumer', joining)).partitions[0]!;
}

/** Copies the next record of the input to each target, in one commit. */
export async function commit(client: Client, stage: Stage = {}): Promise<void> {
  const { group = 'billing', input: topic = 'orders', targets = ['invoices'], fields } = stage;
  const { grant, position } = await join(client, group, topic);
  const from = position?.next ?? 0;
  const { value } = (await client.topic(topic, utf8).read({ partition: 0, from: { offset: from } })).records[0]!;
  const records = targets.map((target) => ({ topic: target, value, ...fields }));
  const member = { group, consumer: 'c1' };
  await client.admin.run('commitBatch', { ...member, topic, partition: 0, grant, from, next: from + 1, records });
  await client.admin.run('removeConsumer', member);
}

/** Creates `orders` with three records, and the other topics. */
export async function createPipeline(client: Client, others: readonly string[] = ['invoices']): Promise<void> {
  for (const name of ['orders', ...others]) await client.admin.createTopic({ name });
  for (const value of ['a', 'b', 'c']) await client.topic('orders', utf8).append({ value });
}

export async function positionIn({ admin }: Client, group = 'billing'): Promise<number | undefined> {
  return (await admin.describeGroup(group)).partitions[0]?.next;
}

export async function targetsIn({ admin }: Client, group = 'billing'): Promise<readonly string[]> {
  return (await admin.run('exportGroup', { group })).targets;
}
