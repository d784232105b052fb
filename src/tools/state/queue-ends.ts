/**
 * Where the jobs of deleted queues end, with one item for each partition that has such ends. Without them, a queue that
 * is created again on a copy would repeat the jobs of the deleted queue.
 */
import type { QueueEnd } from '../../protocol/index.ts';
import { concurrently } from '../copy/concurrently.ts';
import type { ImportContext } from './feature-state.ts';
import type { StateItem } from './items.ts';
import { QUEUES } from './queue-items.ts';

/** No key of a queue's items begins with a slash. */
const KEY_PREFIX = '/ends/';

interface EndsValue {
  readonly kind: 'ends';
  readonly partition: number;
  readonly ends: readonly QueueEnd[];
}

export function endsItem(topic: string, partition: number, ends: readonly QueueEnd[]): StateItem<EndsValue> {
  return { feature: QUEUES, topic, key: KEY_PREFIX + partition, value: { kind: 'ends', partition, ends } };
}

export async function importEnds(
  { client, conditions, tails }: ImportContext,
  topic: string,
  items: readonly StateItem[],
): Promise<void> {
  const values = items.filter(({ key }) => key.startsWith(KEY_PREFIX)).map(({ value }) => value as EndsValue);
  await concurrently(values, async ({ partition, ends: saved }) => {
    const tail = tails.get(topic)![partition];
    if (tail === undefined) return;
    const ends = saved.map(({ queue, next }) => ({ queue, next: Math.min(next, tail) }));
    await client.admin.run('importAdmission', { topic, partition, ends, ifCopy: conditions.get(topic) });
  });
}
