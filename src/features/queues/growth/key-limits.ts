/** Each partition applies a limit per key by itself, so a key that added partitions move would get the limit twice. */
import { type CatalogTopic, mirrorOf } from '../../../machines/index.ts';
import { LogError } from '../../../protocol/index.ts';

/** The queues whose limits a growth to `count` partitions would break. A copy has the partitions of its source. */
export function queuesWithKeyLimits(topic: CatalogTopic, count: number): readonly string[] {
  if (count === topic.partitions.length || mirrorOf(topic) !== undefined) return [];
  // An ordered queue runs one job of a key at a time, in whichever partition.
  const limited = topic.queues?.filter(
    ({ order, perKey, ratePerKey }) => ratePerKey !== undefined || (perKey !== undefined && order === undefined),
  );
  return limited?.map(({ name }) => name) ?? [];
}

/** @throws LogError INVALID */
export function expectNoKeyLimits(topic: CatalogTopic, count: number): void {
  const [queue] = queuesWithKeyLimits(topic, count);
  if (queue === undefined) return;
  const what = `Queue "${queue}" limits each key, and with more partitions a key could get that limit twice.`;
  const advice = 'Let its jobs finish, remove perKey and ratePerKey, add the partitions, and set the limits again.';
  throw new LogError('INVALID', `${what} ${advice}`, { details: { topic: topic.name } });
}
