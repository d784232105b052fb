/**
 * Partitions that are added to a topic while a group reads it. Keys move to them, so a group begins with them when it
 * has handled what the earlier partitions had by then. Otherwise one consumer could handle a record of a key before
 * another one has handled the record before it. If their new number is no multiple of the old one, keys also move
 * between earlier partitions, which go on: the manual warns of that.
 *
 * Nothing of this is stored. A partition that was ever divided has a grant, so the next leader knows which ones wait.
 * It looks for the tails anew, and finds later ones: the new partitions may begin later, and never too early.
 */

import type { KnownTopics } from './known-topics.ts';
import type { Group } from './machine/index.ts';

interface Waiting {
  /** The partitions that wait: from this number on, and before the other one. */
  readonly from: number;
  readonly to: number;
  readonly sinceMs: number;
  nextLookMs: number;
  /** Of the partitions before them: what the group handles first. Undefined: not known yet. */
  tails: readonly number[] | undefined;
}

/** Producers use new partitions within this time. */
const PRODUCERS_MS = 60_000;
/** A group without a position for so long does not save any: the application keeps its own. */
const OWN_POSITIONS_MS = 60_000;
const LOOK_MS = 1_000;

export class AddedPartitions {
  readonly #topics: KnownTopics;
  readonly #nowMs: () => number;
  /** By topic id. */
  readonly #waiting = new Map<number, Waiting>();
  /**
   * How many partitions may be assigned, by topic id. Grants alone do not tell: new partitions have none yet, and a
   * partition without a saved position loses its grant with its consumer.
   */
  readonly #begun = new Map<number, number>();

  constructor(topics: KnownTopics, nowMs: () => number) {
    this.#topics = topics;
    this.#nowMs = nowMs;
  }

  get isWaiting(): boolean {
    return this.#waiting.size > 0;
  }

  /** How many partitions of a topic are to be divided now. Those behind them wait from then on. */
  countOf({ topics }: Group, topicId: number): number {
    const to = this.#topics.partitionsOf(topicId);
    let divided = 0;
    for (const { partition, grant } of topics.get(topicId)?.values() ?? []) {
      if (grant > 0) divided = Math.max(divided, partition + 1);
    }
    // A group that begins with the topic has all of it.
    const begun = Math.max(divided === 0 ? to : divided, this.#begun.get(topicId) ?? 0);
    this.#begun.set(topicId, begun);
    const from = Math.min(to, begun);
    if (from < to && !this.#waiting.has(topicId)) {
      this.#waiting.set(topicId, { from, to, sinceMs: this.#nowMs(), nextLookMs: 0, tails: undefined });
    }
    return from;
  }

  /** @returns whether some that waited may be divided now. */
  async look({ topics }: Group): Promise<boolean> {
    let hasBegun = false;
    for (const [topicId, waiting] of this.#waiting) {
      waiting.tails ??= await this.#tails(topicId, waiting);
      const rows = topics.get(topicId);
      const keepsOwn = this.#nowMs() - waiting.sinceMs >= OWN_POSITIONS_MS;
      const isHandled = (tail: number, partition: number): boolean =>
        (rows?.get(partition)?.position?.next ?? (keepsOwn ? tail : 0)) >= tail;
      if (waiting.tails?.every(isHandled) !== true) continue;
      this.#waiting.delete(topicId);
      this.#begun.set(topicId, waiting.to);
      hasBegun = true;
    }
    return hasBegun;
  }

  /** Taken when a record is in the new partitions, so that they have all that its producer appended before. */
  async #tails(topicId: number, waiting: Waiting): Promise<readonly number[] | undefined> {
    const nowMs = this.#nowMs();
    if (nowMs < waiting.nextLookMs) return undefined;
    waiting.nextLookMs = nowMs + LOOK_MS;
    if (nowMs - waiting.sinceMs < PRODUCERS_MS) {
      const all = await this.#topics.tailsOf(topicId);
      const isUsed = all.slice(waiting.from).some((tail = 0) => tail > 0);
      const isEmpty = all.every((tail) => tail === 0);
      if (!isUsed && !isEmpty) return undefined;
    }
    const tails = (await this.#topics.tailsOf(topicId)).slice(0, waiting.from);
    const known = tails.filter((tail) => tail !== undefined);
    return known.length === tails.length ? known : undefined;
  }
}
