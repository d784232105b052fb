/**
 * Compares the ends of the partitions in a store with what their cluster has archived.
 *
 * Uploads and trims continue during the check. A record must be in the store if it was archived before the listing
 * began, and is still retained after the check.
 */
import { type Client, LogError, type TopicInfo } from '../../client/index.ts';
import { type FoundPartition, gapsOf, type OffsetRange } from './contents.ts';

export interface PartitionEnds {
  readonly topic: string;
  readonly partition: number;
  /** The archived offsets before the first and after the last object. Undefined if the partition has no leader. */
  readonly missing: readonly OffsetRange[] | undefined;
}

export async function archivedTopics({ admin }: Client): Promise<readonly TopicInfo[]> {
  const topics: TopicInfo[] = [];
  for await (const { name, archive } of admin.listTopics()) {
    if (archive === undefined) continue;
    // The list does not say how far each partition is archived.
    try {
      topics.push(await admin.describeTopic(name));
    } catch (error) {
      if (!LogError.is(error) || error.code !== 'TOPIC_NOT_FOUND') throw error;
    }
  }
  return topics;
}

/**
 * @param before The archived topics before the listing of `found`.
 * @param after The archived topics after the check.
 */
export function compareEnds(
  found: readonly FoundPartition[],
  before: readonly TopicInfo[],
  after: readonly TopicInfo[],
): readonly PartitionEnds[] {
  return before.flatMap(({ id, name: topic, partitions }) => {
    const later = after.find((other) => other.id === id);
    if (later === undefined) return [];
    const logs = found.filter(({ topicId }) => topicId === id);
    return partitions.map(({ partition, archived }): PartitionEnds => {
      const { state, earliest } = later.partitions[partition]!;
      if (archived === undefined || state !== 'ok') return { topic, partition, missing: undefined };
      const stored = logs.filter(({ head }) => head?.partition === partition);
      stored.sort((a, b) => a.firstOffset - b.firstOffset);
      return { topic, partition, missing: gapsOf({ firstOffset: earliest, nextOffset: archived.nextOffset }, stored) };
    });
  });
}
