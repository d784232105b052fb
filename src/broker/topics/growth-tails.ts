/**
 * Stores, for each growth of a topic, the tails that readers must pass before they start the added partitions. Keys
 * move to added partitions, so a reader that did not wait could get the newer records of a key first.
 *
 * Invariant: the tails cover every record that was placed by an earlier count. They are read from confirmed leaders,
 * after the fence of count-fence.ts. They are read only when an added partition has a record, so that they also cover
 * the earlier appends of a writer that names no count.
 *
 * Crash argument: the entry that adds the partitions also lists the growth, so every reader that knows them waits. Each
 * leader of an added partition repeats this work until the catalog has tails. The first ones count, and later ones
 * would be safe too. The catalog refuses tails from before a loss or a promotion, which may exceed a partition's end.
 * A loss that starts no timeline is noticed here: the partition's confirmed tail is then below the stored one.
 * A copy takes no tails, because its partitions may lack records that preceded the growth. trailing-gaps.ts lowers a
 * tail that no record leads up to.
 */
import assert from 'node:assert/strict';
import { Background } from '../../base/background.ts';
import {
  CATALOG_GROUP,
  type CatalogCommand,
  type CatalogPartition,
  type CatalogTopic,
  lastTimelineOf,
  mirrorOf,
} from '../../machines/index.ts';
import type { ReadLevels } from '../../node/index.ts';
import type { Growth } from '../../protocol/index.ts';
import { TrailingGaps } from '../copies/trailing-gaps.ts';
import type { TopicLeaderParts } from './topic-leader.ts';

export interface GrowthTailsParts extends Pick<TopicLeaderParts, 'env' | 'host' | 'routes'> {
  readonly levels: ReadLevels;
  readonly topics: {
    fenceCount(topicId: number, end: number): Promise<void>;
    change(command: CatalogCommand): Promise<unknown>;
  };
}

/** Time limit of the reads of the tails. */
const TAILS_MS = 1_000;

export class GrowthTails {
  readonly #parts: GrowthTailsParts;
  /** The index of the catalog at which #grown was computed. */
  #catalogIndex = -1;
  /** The topics with growths, by id. Each has its own task, so that a leaderless partition delays no other topic. */
  #grown = new Map<number, { readonly topic: CatalogTopic; readonly task: Background }>();
  readonly #gaps: TrailingGaps;

  constructor(parts: GrowthTailsParts) {
    this.#parts = parts;
    this.#gaps = new TrailingGaps(parts.host, (command) => parts.topics.change(command));
  }

  tick(): void {
    this.#findGrown();
    for (const { topic, task } of this.#grown.values()) {
      const due = topic.growths?.find((growth) => this.#isDue(topic, growth));
      if (due !== undefined) task.run(() => this.#store(topic, due), { topic: topic.name });
      else if (this.#gaps.isDue(topic)) task.run(() => this.#gaps.lowerTails(topic), { topic: topic.name });
    }
  }

  #findGrown(): void {
    const { host, env } = this.#parts;
    const index = host.get(CATALOG_GROUP)?.reads.appliedIndex ?? 0;
    if (index === this.#catalogIndex) return;
    this.#catalogIndex = index;
    const topics = host.catalog.topics().filter((topic) => topic.growths && mirrorOf(topic) === undefined);
    const taskOf = (id: number): Background =>
      this.#grown.get(id)?.task ?? new Background(env.logger, 'storing the tails of a growth failed; retrying');
    this.#grown = new Map(topics.map((topic) => [topic.id, { topic, task: taskOf(topic.id) }]));
  }

  /** Whether this node leads the first records of an added partition, or an earlier one that ends below its tail. */
  #isDue({ partitions }: CatalogTopic, { from, tails }: Growth): boolean {
    if (tails === undefined) return partitions.slice(from).some((placed) => (this.#ledTailOf(placed) ?? 0) > 0);
    return tails.some((tail, partition) => (this.#ledTailOf(partitions[partition]!) ?? tail) < tail);
  }

  #ledTailOf({ groupId }: CatalogPartition): number | undefined {
    const partition = this.#parts.host.get(groupId);
    return partition?.isReadyLeader === true ? partition.reads.tail : undefined;
  }

  async #store(topic: CatalogTopic, { from, tails: stored }: Growth): Promise<void> {
    const { env, routes, levels, topics } = this.#parts;
    const { id } = topic;
    await topics.fenceCount(id, from);
    const deadlineMs = env.clock.monotonicMs() + TAILS_MS;
    const tailOf = async ({ partition }: CatalogPartition): Promise<number> =>
      (await levels.confirmedIndex(routes.partition({ id }, partition), false, deadlineMs)).tail;
    const tails = await Promise.all(topic.partitions.slice(0, from).map(tailOf));
    assert.equal(tails.length, from, 'the tails must cover every partition of the earlier count');
    // A deposed leader has only lagged.
    if (stored?.every((tail, partition) => tail <= tails[partition]!)) return;
    const command = { kind: 'set-growth-tails', topicId: id, tails, timeline: lastTimelineOf(topic) } as const;
    await topics.change({ ...command, ...(stored && { lowers: true }) });
  }
}
