/** The topics that groups read, by id, as far as this node's catalog knows them. */

import type { Topics } from '../../broker/topics.ts';
import { CATALOG_GROUP } from '../../machines/index.ts';
import type { Host } from '../../node/index.ts';

export interface KnownTopics {
  /** Changes with the topics. */
  readonly version: number;
  /** Number of partitions; 0: the topic is unknown. */
  partitionsOf(topicId: number): number;
  isDeleted(topicId: number): boolean;
  nameOf(topicId: number): string;
  /** By partition: where its records end; 0 if there are none. Undefined: its leader does not answer. */
  tailsOf(topicId: number): Promise<readonly (number | undefined)[]>;
}

export function knownTopics(host: Host, topics: Pick<Topics, 'requestStatus'>): KnownTopics {
  const appliedIndex = (): number => host.get(CATALOG_GROUP)?.reads.appliedIndex ?? 0;
  return {
    get version() {
      return appliedIndex();
    },
    partitionsOf: (topicId) => host.catalog.topicById(topicId)?.partitions.length ?? 0,
    // The id of a topic is the index of the entry that made it.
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
