/** The topics that groups read, by id, as far as this node's catalog knows them. */

import type { Context } from '../../broker/feature.ts';
import { CATALOG_GROUP } from '../../machines/index.ts';

export interface KnownTopics {
  /** Changes whenever the catalog does. */
  readonly version: number;
  /** The number of partitions, or 0 if the topic is unknown. */
  partitionsOf(topicId: number): number;
  isDeleted(topicId: number): boolean;
  nameOf(topicId: number): string;
  /** The tail of each partition: 0 if it is empty, undefined if its leader does not answer. */
  tailsOf(topicId: number): Promise<readonly (number | undefined)[]>;
}

export function knownTopics({ host, topics }: Pick<Context, 'host' | 'topics'>): KnownTopics {
  const appliedIndex = (): number => host.get(CATALOG_GROUP)?.reads.appliedIndex ?? 0;
  return {
    get version() {
      return appliedIndex();
    },
    partitionsOf: (topicId) => host.catalog.topicById(topicId)?.partitions.length ?? 0,
    // The id of a topic is the log index of the entry that created it.
    isDeleted: (topicId) => host.catalog.topicById(topicId) === undefined && appliedIndex() >= topicId,
    nameOf: (topicId) => host.catalog.topicById(topicId)?.name ?? `id ${topicId}`,
    tailsOf: async (topicId) => {
      const { partitions = [] } = host.catalog.topicById(topicId) ?? {};
      const known = await topics.requestStatus(partitions);
      return partitions.map(({ groupId }) => {
        const status = known.get(groupId);
        return status && (status.tail === status.earliest ? 0 : status.tail);
      });
    },
  };
}
