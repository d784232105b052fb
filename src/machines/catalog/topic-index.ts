/** Lookup tables over the catalog's topics. They are derived from the state, and updated one topic at a time. */
import type { CatalogTopic } from './types.ts';

export class TopicIndex {
  readonly byName: Map<string, CatalogTopic> = new Map();
  readonly byId: Map<number, CatalogTopic> = new Map();
  readonly byGroup: Map<number, CatalogTopic> = new Map();
  /** Replicas by node, including those that are being copied to it. */
  readonly replicas: Map<string, number> = new Map();
  /** The number of partitions whose preferred leader each node is. */
  readonly leaders: Map<string, number> = new Map();
  /** Ids of the topics with a move under way. */
  readonly moving: Set<number> = new Set();

  constructor(topics: readonly CatalogTopic[] = []) {
    for (const topic of topics) this.set(topic);
  }

  /** Adds a topic, or replaces the one with its id. */
  set(topic: CatalogTopic): void {
    const before = this.byId.get(topic.id);
    if (before !== undefined) this.#count(before, -1);
    this.byName.set(topic.name, topic);
    this.byId.set(topic.id, topic);
    for (const { groupId } of topic.partitions) this.byGroup.set(groupId, topic);
    this.#count(topic, 1);
    if (topic.partitions.some(({ move }) => move !== undefined)) this.moving.add(topic.id);
    else this.moving.delete(topic.id);
  }

  delete(topic: CatalogTopic): void {
    this.byName.delete(topic.name);
    this.byId.delete(topic.id);
    for (const { groupId } of topic.partitions) this.byGroup.delete(groupId);
    this.#count(topic, -1);
    this.moving.delete(topic.id);
  }

  #count({ partitions }: CatalogTopic, step: 1 | -1): void {
    const add = (counts: Map<string, number>, node: string): unknown =>
      counts.set(node, (counts.get(node) ?? 0) + step);
    for (const { replicas, move } of partitions) {
      for (const node of replicas) add(this.replicas, node);
      if (move?.to !== undefined) add(this.replicas, move.to);
      add(this.leaders, replicas[0]!);
    }
  }
}
