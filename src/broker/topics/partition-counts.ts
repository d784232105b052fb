/** Tells readers that their topic has gained partitions, so that their clients need not poll for them. */
import { CATALOG_GROUP } from '../../machines/index.ts';
import type { NodeContext } from '../../node/index.ts';

interface Watcher {
  readonly topicId: number;
  /** The count that the reader's client has been told, or 0. */
  known: number;
  readonly onGrowth: (partitions: number) => void;
}

export class PartitionCounts {
  readonly #host: NodeContext['host'];
  readonly #watchers = new Set<Watcher>();
  /** The index of the catalog with which all watchers have been compared. */
  #catalogIndex = -1;

  constructor(host: NodeContext['host']) {
    this.#host = host;
  }

  /** Calls `onGrowth` whenever a growth has left the topic with more partitions. @returns a function that ends it. */
  watch(topicId: number, known: number, onGrowth: (partitions: number) => void): () => void {
    const watcher = { topicId, known, onGrowth };
    this.#watchers.add(watcher);
    if (this.#countOf(topicId) > known) this.#catalogIndex = -1;
    return () => this.#watchers.delete(watcher);
  }

  tick(): void {
    const index = this.#host.get(CATALOG_GROUP)?.reads.appliedIndex ?? 0;
    if (index === this.#catalogIndex) return;
    this.#catalogIndex = index;
    for (const watcher of this.#watchers) {
      const count = this.#countOf(watcher.topicId);
      if (count <= watcher.known) continue;
      watcher.known = count;
      watcher.onGrowth(count);
    }
  }

  /** Returns 0 for a topic that has never grown. */
  #countOf(topicId: number): number {
    const topic = this.#host.catalog.topicById(topicId);
    return topic?.growths === undefined ? 0 : topic.partitions.length;
  }
}
