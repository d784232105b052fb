/**
 * Holds back partitions that are added to a topic while a group reads it. Keys move to the new partitions, so the group
 * starts them only after it has handled what the earlier partitions had at that point. Otherwise the records of a key
 * could be handled out of order. If the new partition count is not a multiple of the old one, keys also move between
 * the earlier partitions, which are not held back; the manual warns of that.
 *
 * Consumers that report their progress wait by themselves for a growth that the catalog lists (growth-gate.ts), so a
 * group that has only such consumers gets its partitions immediately. Once the group has had another consumer during a
 * hold, that hold stays until the records are handled, because the consumer may only be restarting.
 *
 * None of this is stored. A partition that was ever assigned has a grant, so the next leader knows which ones wait. It
 * fetches the tails again and finds later ones, so the new partitions may start late, but never too early.
 */

import type { GrowthWait } from '../../../protocol/index.ts';
import type { KnownTopics } from '../known-topics.ts';
import type { Group, PartitionKey } from '../machine/index.ts';

interface Waiting {
  /** The partitions in [from, to) are held back. */
  readonly from: number;
  readonly to: number;
  readonly sinceMs: number;
  nextCheckMs: number;
  /** The tails that the group must reach in the earlier partitions. Undefined until they are known. */
  tails: readonly number[] | undefined;
  /** The first earlier partition that the group had not handled at the last check. */
  waitsFor?: GrowthWait;
  /** Whether the topic has had a consumer that does not wait by itself, since the hold began. */
  isNeeded?: boolean;
}

/** Producers use new partitions within this time. */
const PRODUCERS_MS = 60_000;
/** A group that saves no position for this long is assumed to keep its positions elsewhere. */
const OWN_POSITIONS_MS = 60_000;
const CHECK_MS = 1_000;

export class AddedPartitions {
  readonly #topics: KnownTopics;
  readonly #nowMs: () => number;
  /** The partitions that are held back, by topic id. */
  readonly #waiting = new Map<number, Waiting>();
  /**
   * How many partitions may be assigned, by topic id. Grants alone do not tell: new partitions have none yet, and a
   * partition without a saved position loses its grant with its consumer.
   */
  readonly #assignable = new Map<number, number>();

  constructor(topics: KnownTopics, nowMs: () => number) {
    this.#topics = topics;
    this.#nowMs = nowMs;
  }

  get isWaiting(): boolean {
    return this.#waiting.size > 0;
  }

  /** How many partitions of a topic may be assigned now. The later ones are held back from then on. */
  countOf({ topics }: Group, topicId: number): number {
    const to = this.#topics.partitionsOf(topicId);
    let assigned = 0;
    for (const { partition, grant } of topics.get(topicId)?.values() ?? []) {
      if (grant > 0) assigned = Math.max(assigned, partition + 1);
    }
    // A group that is new to the topic gets all of its partitions.
    const assignable = Math.max(assigned === 0 ? to : assigned, this.#assignable.get(topicId) ?? 0);
    this.#assignable.set(topicId, assignable);
    const from = Math.min(to, assignable);
    if (from < to && !this.#waiting.has(topicId)) {
      this.#waiting.set(topicId, { from, to, sinceMs: this.#nowMs(), nextCheckMs: 0, tails: undefined });
    }
    return from;
  }

  waitOf({ topicId, partition }: PartitionKey): GrowthWait | undefined {
    const waiting = this.#waiting.get(topicId);
    return waiting !== undefined && partition >= waiting.from ? waiting.waitsFor : undefined;
  }

  /**
   * @param doConsumersWait Whether all consumers of a topic hold back added partitions themselves, if that is known.
   * @returns whether partitions that were held back have become assignable.
   */
  async check({ topics }: Group, doConsumersWait: (topicId: number) => boolean | undefined): Promise<boolean> {
    let hasMore = false;
    for (const [topicId, waiting] of this.#waiting) {
      if (this.#topics.isDeleted(topicId)) {
        this.#waiting.delete(topicId);
        continue;
      }
      const doAllWait = doConsumersWait(topicId);
      waiting.isNeeded ||= doAllWait === false;
      const isLeftToConsumers = doAllWait && !waiting.isNeeded && this.#topics.listsGrowth(topicId, waiting.from);
      if (!isLeftToConsumers && !(await this.#isHandled(topics, topicId, waiting))) continue;
      this.#waiting.delete(topicId);
      this.#assignable.set(topicId, waiting.to);
      hasMore = true;
    }
    return hasMore;
  }

  async #isHandled(topics: Group['topics'], topicId: number, waiting: Waiting): Promise<boolean> {
    waiting.tails ??= await this.#tails(topicId, waiting);
    const { tails } = waiting;
    if (tails === undefined) return false;
    const rows = topics.get(topicId);
    const keepsOwn = this.#nowMs() - waiting.sinceMs >= OWN_POSITIONS_MS;
    const partition = tails.findIndex((tail, at) => (rows?.get(at)?.position?.next ?? (keepsOwn ? tail : 0)) < tail);
    if (partition === -1) return true;
    waiting.waitsFor = { partition, offset: tails[partition] };
    return false;
  }

  /** Fetches the tails once a new partition has a record, so that they cover its producer's earlier appends. */
  async #tails(topicId: number, waiting: Waiting): Promise<readonly number[] | undefined> {
    const nowMs = this.#nowMs();
    if (nowMs < waiting.nextCheckMs) return undefined;
    waiting.nextCheckMs = nowMs + CHECK_MS;
    let isDue = nowMs - waiting.sinceMs >= PRODUCERS_MS;
    if (!isDue) {
      const all = await this.#topics.tailsOf(topicId);
      isDue = all.slice(waiting.from).some((tail = 0) => tail > 0);
      if (!isDue && !isEmpty(all)) return undefined;
    }
    if (!(await this.#topics.fenceCount(topicId, waiting.from))) return undefined;
    // A deposed leader, or a new one before its first commit, reports a tail that lacks acknowledged records.
    const tails = await Promise.all(
      Array.from({ length: waiting.from }, (_, partition) => this.#topics.confirmedTailOf(topicId, partition)),
    );
    if (!isDue && !isEmpty(tails)) return undefined;
    const known = tails.filter((tail) => tail !== undefined);
    return known.length === tails.length ? known : undefined;
  }
}

function isEmpty(tails: readonly (number | undefined)[]): boolean {
  return tails.every((tail) => tail === 0);
}
