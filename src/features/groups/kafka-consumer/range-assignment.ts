/**
 * Kafka's assignor `range`. The subscribers of a topic get consecutive partitions in a fixed order. So a member gets
 * the same partitions of all topics that have the same subscribers and the same number of partitions.
 */
import type { CoordinatorCommand, Group, GroupConsumer } from '../machine/index.ts';

type AssignedRows = Extract<CoordinatorCommand, { readonly kind: 'assign' }>['rows'];

export function assignRanges(group: Group, partitionsOf: (topicId: number) => number): AssignedRows {
  const subscribers = new Map<number, string[]>();
  for (const { id, topics } of [...group.consumers.values()].sort(inKafkasOrder)) {
    for (const topicId of topics) {
      const ids = subscribers.get(topicId);
      if (ids === undefined) subscribers.set(topicId, [id]);
      else ids.push(id);
    }
  }
  return [...subscribers].flatMap(([topicId, ids]) => {
    const count = partitionsOf(topicId);
    const share = Math.floor(count / ids.length);
    // The first subscribers get one partition more.
    const owners = ids.flatMap((id, at) => Array<string>(at < count % ids.length ? share + 1 : share).fill(id));
    return owners.map((consumer, partition) => ({ topicId, partition, consumer }));
  });
}

/** Static members come first, and are sorted by their instance, so that a restart moves no partition. */
function inKafkasOrder(a: GroupConsumer, b: GroupConsumer): number {
  if ((a.instance === '') !== (b.instance === '')) return a.instance === '' ? 1 : -1;
  return (a.instance || a.id) < (b.instance || b.id) ? -1 : 1;
}
