/**
 * Gives a third of all topics a gap of about 10^13 offsets, after a few records and while the faults strike. It uses
 * the catalog entry with which an accepted loss starts a timeline, but no record is lost:
 *
 *   1. The replicas of the partition refuse proposals, as if they were overloaded.
 *   2. Once its leader has committed its whole log, the tail is final, and the entry names it.
 *   3. Each replica accepts proposals again when it knows the gap. The product skips the gap with the next append.
 */

import { CATALOG_GROUP, type CatalogCommand, type CatalogTopic } from '../../../src/machines/index.ts';
import type { Partition } from '../../../src/partition/index.ts';
import { FEATURE_LEVEL } from '../../../src/protocol/feature-level.ts';
import { historyOf, LOSS_NUMBER_MIN, timelinesOf } from '../../../src/protocol/index.ts';
import { resumeOffsetAt } from '../../../src/protocol/lost-offsets.ts';
import type { Prng } from '../../raft/support/prng.ts';
import type { View } from '../invariants/view.ts';
import { trueTimeMs } from '../workloads/skip-time.ts';
import type { SimCluster, SimNode } from '../world/cluster.ts';
import type { Observed } from '../world/observer.ts';

export const WIDE_GAPS = 'wide-gaps';

const TOPIC_SHARE = 1 / 3;
/** Each gap takes a timeline, and a topic has room for few of them. */
const PARTITIONS_MAX = 4;
const RECORDS_BEFORE = [0, 1, 3, 8, 20];
const LOOK_MS = 10;
const RETRY_MS = 200;

type ForkCommand = Extract<CatalogCommand, { kind: 'fork-partition' }>;

interface Leader {
  readonly node: SimNode;
  readonly partition: Partition;
}

export interface WideGapsParts {
  readonly cluster: SimCluster;
  readonly view: View;
  stream(name: string): Prng;
  isChaos(): boolean;
  count(effect: string): void;
  trace(line: () => string): void;
}

export class WideGaps {
  readonly #parts: WideGapsParts;
  /** By group, the tail from which a gap is due. It is infinite if the group gets none. */
  readonly #dueAt = new Map<number, number>();
  /** The groups in step 1, with the time at which it is given up. */
  readonly #settling = new Map<number, number>();
  /** The groups in step 2, with the time of the next proposal. */
  readonly #proposing = new Map<number, number>();
  /** The groups from step 2 on. */
  readonly #forks = new Map<number, ForkCommand>();

  constructor(parts: WideGapsParts) {
    this.#parts = parts;
  }

  /** Runs until the faults have ended, and every gap that was begun is declared. */
  run(): void {
    const { cluster, isChaos } = this.#parts;
    for (const group of this.#proposing.keys()) this.#propose(group);
    for (const group of this.#settling.keys()) this.#settle(group);
    if (isChaos()) this.#beginDue();
    else if (this.#settling.size + this.#proposing.size === 0) return;
    cluster.scheduler.in(LOOK_MS, 'world', undefined, () => this.run());
  }

  mayPropose({ node, group, log }: Observed): boolean {
    const fork = this.#forks.get(group);
    if (fork === undefined) return !this.#settling.has(group);
    if (log.nextOffset > fork.firstOffset) return true;
    const lost = this.#parts.cluster.node(node).partitions.get(group)?.reads.lost;
    return lost?.at(-1)?.to === fork.resumesAt;
  }

  #beginDue(): void {
    const { cluster, view } = this.#parts;
    const { catalog } = view;
    if (catalog.level < FEATURE_LEVEL || this.#leaderOf(CATALOG_GROUP) === undefined) return;
    for (const topic of catalog.topics().filter(mayFork)) {
      for (const { groupId, partition } of topic.partitions.slice(0, PARTITIONS_MAX)) {
        const dueAt = this.#dueAt.getOrInsertComputed(groupId, () => this.#draw(topic.name, partition));
        if (dueAt === Number.POSITIVE_INFINITY || this.#settling.has(groupId) || this.#forks.has(groupId)) continue;
        const tail = this.#leaderOf(groupId)?.partition.reads.tail;
        if (tail !== undefined && tail >= dueAt) this.#settling.set(groupId, cluster.scheduler.nowMs + RETRY_MS);
      }
    }
  }

  #draw(topic: string, partition: number): number {
    const { stream } = this.#parts;
    return stream(topic).chance(TOPIC_SHARE)
      ? stream(`${topic}/${partition}`).pick(RECORDS_BEFORE)
      : Number.POSITIVE_INFINITY;
  }

  #settle(group: number): void {
    const { cluster, view, stream } = this.#parts;
    const { nowMs } = cluster.scheduler;
    const { catalog } = view;
    const topic = catalog.topicOfGroup(group);
    if (topic === undefined || nowMs > this.#settling.get(group)!) {
      this.#settling.delete(group);
      return;
    }
    const leader = this.#leaderOf(group);
    const log = leader && view.groups.get(group)?.replicas.get(leader.node.id)?.observed.log;
    if (log === undefined || leader?.partition.committed?.index !== log.lastIndex) return;
    const { partition } = catalog.partitionOf(group)!;
    this.#forks.set(group, {
      kind: 'fork-partition',
      topicId: topic.id,
      partition,
      firstOffset: log.nextOffset,
      number: LOSS_NUMBER_MIN + stream(`group ${group}`).below(2 ** 31),
      after: timelinesOf(historyOf(topic, catalog.clusterId), partition).at(-1)!.number,
      resumesAt: resumeOffsetAt(trueTimeMs(cluster.scheduler), topic, [log.nextOffset]),
    });
    this.#settling.delete(group);
    this.#proposing.set(group, nowMs);
    this.#propose(group);
  }

  #propose(group: number): void {
    const { cluster, view, count, trace } = this.#parts;
    const { nowMs } = cluster.scheduler;
    const fork = this.#forks.get(group)!;
    const topic = view.catalog.topicOfGroup(group);
    if (topic === undefined) this.#proposing.delete(group);
    else if (topic.timelines?.some(({ number }) => number === fork.number) === true) {
      this.#proposing.delete(group);
      count(fork.firstOffset === 0 ? 'gap before all records' : 'gap after records');
      trace(() => `${topic.name}/${fork.partition} has a gap from ${fork.firstOffset} to ${fork.resumesAt}`);
    } else if (nowMs >= this.#proposing.get(group)!) {
      const leader = this.#leaderOf(CATALOG_GROUP);
      if (leader === undefined) return;
      this.#proposing.set(group, nowMs + RETRY_MS);
      leader.node.process!.in(0, 'client', () => void leader.partition.proposeCommand(fork, true));
    }
  }

  /** The ready leader of the highest term that any replica has stored. */
  #leaderOf(group: number): Leader | undefined {
    const { cluster, view } = this.#parts;
    const replicas = [...(view.groups.get(group)?.replicas.values() ?? [])];
    const term = Math.max(...replicas.map(({ hardState }) => hardState.term));
    for (const node of cluster.running()) {
      const partition = node.partitions.get(group);
      if (partition?.isClosed === false && partition.isReadyLeader && partition.term >= term)
        return { node, partition };
    }
    return undefined;
  }
}

/** Neither internal topics nor copies start a timeline after a loss. */
function mayFork({ name, mirror }: CatalogTopic): boolean {
  return !name.startsWith('.') && mirror === undefined;
}
