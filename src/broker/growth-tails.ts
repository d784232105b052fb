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
 * A copy takes no tails, because its partitions may lack records that preceded the growth.
 */
import { Background } from '../base/background.ts';
import {
  CATALOG_GROUP,
  type CatalogCommand,
  type CatalogPartition,
  type CatalogTopic,
  lastTimelineOf,
  mirrorOf,
} from '../machines/index.ts';
import type { ReadLevels } from '../node/index.ts';
import type { Growth } from '../protocol/index.ts';
import type { TopicLeaderParts } from './topic-leader.ts';

export interface GrowthTailsParts extends Pick<TopicLeaderParts, 'env' | 'host' | 'routes'> {
  readonly levels: ReadLevels;
  readonly topics: {
    fenceCount(topicId: number, end: number): Promise<void>;
    change(command: CatalogCommand): Promise<unknown>;
  };
}

/** A growth that lacks its tails. */
interface OpenGrowth {
  readonly topic: CatalogTopic;
  readonly from: number;
}

/** Time limit of the reads of the tails. */
const TAILS_MS = 1_000;

export class GrowthTails {
  readonly #parts: GrowthTailsParts;
  /** The index of the catalog at which #open was computed. */
  #catalogIndex = -1;
  #open: readonly OpenGrowth[] = [];
  /** One task for each topic with an open growth, so that a leaderless partition delays no other topic. */
  #tasks = new Map<number, Background>();

  constructor(parts: GrowthTailsParts) {
    this.#parts = parts;
  }

  tick(): void {
    this.#findOpen();
    for (const { topic, from } of this.#open) {
      if (!topic.partitions.some((placed) => placed.partition >= from && this.#leadsRecordsOf(placed))) continue;
      this.#tasks.get(topic.id)?.run(() => this.#store(topic, from), { topic: topic.name });
    }
  }

  #findOpen(): void {
    const { host, env } = this.#parts;
    const index = host.get(CATALOG_GROUP)?.reads.appliedIndex ?? 0;
    if (index === this.#catalogIndex) return;
    this.#catalogIndex = index;
    this.#open = host.catalog.topics().flatMap((topic) => openGrowthsOf(topic).map(({ from }) => ({ topic, from })));
    const taskOf = (id: number): Background =>
      this.#tasks.get(id) ?? new Background(env.logger, 'storing the tails of a growth failed; retrying');
    this.#tasks = new Map(this.#open.map(({ topic: { id } }) => [id, taskOf(id)]));
  }

  #leadsRecordsOf({ groupId }: CatalogPartition): boolean {
    const partition = this.#parts.host.get(groupId);
    return partition?.isReadyLeader === true && partition.reads.tail > 0;
  }

  async #store(topic: CatalogTopic, from: number): Promise<void> {
    const { env, routes, levels, topics } = this.#parts;
    const { id } = topic;
    await topics.fenceCount(id, from);
    const deadlineMs = env.clock.monotonicMs() + TAILS_MS;
    const tailOf = async ({ partition }: CatalogPartition): Promise<number> =>
      (await levels.confirmedIndex(routes.partition({ id }, partition), false, deadlineMs)).tail;
    const tails = await Promise.all(topic.partitions.slice(0, from).map(tailOf));
    await topics.change({ kind: 'set-growth-tails', topicId: id, tails, timeline: lastTimelineOf(topic) });
  }
}

function openGrowthsOf(topic: CatalogTopic): readonly Growth[] {
  if (topic.growths === undefined || mirrorOf(topic) !== undefined) return [];
  return topic.growths.filter(({ tails }) => tails === undefined);
}
