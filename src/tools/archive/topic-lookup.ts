/**
 * Finds the objects of one topic by its name. The names of objects have only the topic's id, so each other topic costs
 * the read of one index, unless the caller gives the id.
 */
import { mapBounded } from '../../base/map-bounded.ts';
import type { Store } from '../../base/store.ts';
import { UsageError } from '../../base/usage-error.ts';
import { type FoundPartition, indexOf, isLost, type ListedPartition, withHeads } from './contents.ts';

export interface TopicSelection {
  readonly topic: string;
  /** Selects one of several topics that had the name. */
  readonly topicId?: number | undefined;
}

export interface TopicLookup {
  /** The partitions of the topic, or none if no object has its name. */
  readonly partitions: readonly FoundPartition[];
  /** The partitions of the topics that have no name, because all their objects are damaged. */
  readonly nameless: readonly FoundPartition[];
}

interface NamedId {
  readonly topicId: number;
  readonly name?: string;
  /** Why the name is unknown, unless all objects are damaged. */
  readonly failure?: unknown;
}

/** Maximum number of failed reads for one topic. If the store is unavailable, every read fails. */
const FAILURES_MAX = 3;

/** @throws UsageError if several topics have the name, or may have it; StoreError; StorageError UNSUPPORTED */
export async function lookUpTopic(
  store: Store,
  listed: readonly ListedPartition[],
  { topic, topicId: wanted }: TopicSelection,
): Promise<TopicLookup> {
  const candidates = listed.filter(({ topicId }) => (wanted ?? topicId) === topicId);
  const byId = Map.groupBy(candidates, ({ topicId }) => topicId);
  const named = await mapBounded(byId, ([topicId, partitions]) => nameOf(store, topicId, partitions));
  const ids = named.filter(({ name }) => name === topic).map(({ topicId }) => topicId);
  if (ids.length > 1) throw new UsageError(`several topics were named ${topic}: add --topic-id ${ids.join(' or ')}`);
  const unread = named.find(({ failure }) => failure !== undefined);
  if (unread !== undefined) {
    if (ids.length === 0) throw unread.failure;
    const what = `the topic with id ${unread.topicId} cannot be read, and may also have been named ${topic}`;
    throw new UsageError(`${what} (${unread.failure}): add --topic-id ${ids[0]}`);
  }
  const nameless = named.filter(({ name }) => name === undefined).flatMap(({ topicId }) => byId.get(topicId)!);
  const own = candidates.filter(({ topicId }) => topicId === ids[0]);
  return {
    partitions: await withHeads(store, own),
    nameless: nameless.map((partition) => ({ ...partition, head: undefined })),
  };
}

async function nameOf(store: Store, topicId: number, partitions: readonly ListedPartition[]): Promise<NamedId> {
  const failures: unknown[] = [];
  for (const object of partitions.flatMap(({ objects }) => objects).reverse()) {
    try {
      return { topicId, name: (await indexOf(store, object)).head.topic };
    } catch (error) {
      if (!isLost(error) && failures.push(error) === FAILURES_MAX) break;
    }
  }
  return { topicId, failure: failures[0] };
}
