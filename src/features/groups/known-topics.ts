/** The topics that groups read, by id, as far as this node's catalog knows them. */

import { onLogError } from '../../base/background.ts';
import type { Context } from '../../broker/feature.ts';
import { CATALOG_GROUP } from '../../machines/index.ts';
import { isBeingRestored } from '../../protocol/restores.ts';

/** Time limit of a linearizable read of a tail. The group's evictions and assignments wait for it. */
const TAIL_MS = 1_000;

export interface KnownTopics {
  /** Changes whenever the catalog does. */
  readonly version: number;
  /** All topics, including the internal ones. A later topic has a higher id. */
  all(): readonly { readonly id: number; readonly name: string }[];
  /** The number of partitions, or 0 if the topic is unknown. */
  partitionsOf(topicId: number): number;
  /** Whether the catalog lists the growth from this number of partitions. */
  listsGrowth(topicId: number, from: number): boolean;
  isDeleted(topicId: number): boolean;
  nameOf(topicId: number): string;
  idOf(name: string): number | undefined;
  /** When a restore or promotion last opened the topic, or 0. Undefined while it is unknown or being restored. */
  openedAtMs(topicId: number): number | undefined;
  /** The tail of each partition, which may be stale: 0 if it is empty, undefined if its leader does not answer. */
  tailsOf(topicId: number): Promise<readonly (number | undefined)[]>;
  /** Like tailsOf() for one partition, but linearizable: the tail covers every acknowledged record. */
  confirmedTailOf(topicId: number, partition: number): Promise<number | undefined>;
  /** Resolves with true once the partitions below `end` accept no more records that an earlier count has placed. */
  fenceCount(topicId: number, end: number): Promise<boolean>;
}

export function knownTopics(context: Pick<Context, 'env' | 'host' | 'topics' | 'routes' | 'levels'>): KnownTopics {
  const { env, host, topics, routes, levels } = context;
  // The leader is asked directly, because this node's replica may lag or be damaged for any length of time.
  const requestTail = async (id: number, partition: number): Promise<number> => {
    const route = routes.partition({ id }, partition);
    const { earliest, tail } = await levels.confirmedIndex(route, false, env.clock.monotonicMs() + TAIL_MS);
    return tail === earliest ? 0 : tail;
  };
  const appliedIndex = (): number => host.get(CATALOG_GROUP)?.reads.appliedIndex ?? 0;
  return {
    get version() {
      return appliedIndex();
    },
    all: () => host.catalog.topics(),
    partitionsOf: (topicId) => host.catalog.topicById(topicId)?.partitions.length ?? 0,
    listsGrowth: (topicId, from) => host.catalog.topicById(topicId)?.growths?.some((one) => one.from === from) === true,
    isDeleted: (topicId) =>
      host.catalog.topicById(topicId) === undefined && host.catalog.topicIdAt(appliedIndex()) >= topicId,
    nameOf: (topicId) => host.catalog.topicById(topicId)?.name ?? `id ${topicId}`,
    idOf: (name) => host.catalog.topic(name)?.id,
    openedAtMs: (topicId) => {
      const topic = host.catalog.topicById(topicId);
      return topic === undefined || isBeingRestored(topic) ? undefined : (topic.writableAtMs ?? 0);
    },
    tailsOf: async (topicId) => {
      const { partitions = [] } = host.catalog.topicById(topicId) ?? {};
      const known = await topics.requestStatus(partitions);
      return partitions.map(({ groupId }) => {
        const status = known.get(groupId);
        return status && (status.tail === status.earliest ? 0 : status.tail);
      });
    },
    confirmedTailOf: (topicId, partition) => requestTail(topicId, partition).catch(onLogError(() => undefined)),
    fenceCount: (topicId, end) =>
      topics.fenceCount(topicId, end).then(
        () => true,
        onLogError(() => false),
      ),
  };
}
