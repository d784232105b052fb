/**
 * Lowers the tails of a topic's growths to the end of the records that precede them. A promoted or restored partition
 * can end in a gap. A reader that rests before that gap receives nothing, so it would never pass a tail within the gap.
 *
 * Invariant: a tail is lowered only over committed offsets that have no record, so it covers the same records as
 * before. That holds even if this leader is deposed. After a crash, the next leader repeats the work.
 */
import { type CatalogCommand, type CatalogTopic, lastTimelineOf } from '../../machines/index.ts';
import type { Replica } from '../../partition/index.ts';
import type { Growth } from '../../protocol/index.ts';
import type { TopicLeaderParts } from '../topics/topic-leader.ts';

type Reads = Replica['reads'];

export class TrailingGaps {
  readonly #host: TopicLeaderParts['host'];
  readonly #change: (command: CatalogCommand) => Promise<unknown>;
  /** The partitions that were checked since the growths of their topic last changed. */
  readonly #checked = new WeakMap<readonly Growth[], Set<number>>();

  constructor(host: TopicLeaderParts['host'], change: (command: CatalogCommand) => Promise<unknown>) {
    this.#host = host;
    this.#change = change;
  }

  isDue(topic: CatalogTopic): boolean {
    return this.#uncheckedOf(topic).length > 0;
  }

  async lowerTails(topic: CatalogTopic): Promise<void> {
    const { id: topicId, growths = [] } = topic;
    const checked = this.#checked.get(growths) ?? new Set();
    this.#checked.set(growths, checked);
    for (const { partition, reads } of this.#uncheckedOf(topic)) {
      const { tail } = reads;
      const end = await endOfRecords(reads, tail);
      if (end === undefined) continue;
      for (const { tails = [] } of growths) {
        const stored = tails[partition] ?? 0;
        if (stored <= end || stored > tail) continue;
        const lowered = { tails: tails.with(partition, end), lowers: true } as const;
        await this.#change({ kind: 'set-growth-tails', topicId, timeline: lastTimelineOf(topic), ...lowered });
      }
      checked.add(partition);
    }
  }

  /** Only copying creates gaps, so a partition with an append since the start of its timeline ends in a record. */
  #uncheckedOf({ partitions, timelines, growths = [] }: CatalogTopic): { partition: number; reads: Reads }[] {
    if (timelines === undefined) return [];
    const checked = this.#checked.get(growths);
    return partitions.slice(0, growths.at(-1)?.from).flatMap(({ partition, groupId }) => {
      const replica = this.#host.get(groupId);
      if (replica?.isReadyLeader !== true || checked?.has(partition) === true) return [];
      const { reads } = replica;
      return timelines.some(({ firstOffsets }) => firstOffsets[partition] === reads.tail) ? [{ partition, reads }] : [];
    });
  }
}

/** Returns the offset from which no record follows below `tail`, or undefined if the log cannot be read now. */
async function endOfRecords(reads: Reads, tail: number): Promise<number | undefined> {
  let low = reads.earliest;
  let high = tail;
  // The search begins at the tail, because there is usually no gap, and older records may be archived.
  for (let step = 1; low < high; step *= 2) {
    const offset = Math.max(high - step, Math.floor((low + high) / 2));
    const outcome = await reads.read(offset, 1);
    if (outcome.kind !== 'batches' && outcome.kind !== 'damaged') return undefined;
    if (outcome.kind === 'batches' && outcome.batches.length === 0) high = offset;
    else low = offset + 1;
  }
  return high;
}
