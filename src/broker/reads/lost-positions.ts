/** Refuses a position that only a lost record can have led to. See protocol/lost-offsets.ts. */
import type { Catalog, CatalogTopic } from '../../machines/index.ts';
import { forked, LogError, timelinesOf } from '../../protocol/index.ts';
import { type LostRange, lostRangeAt, lostRangesOf, offsetsBetween, SKIPPED_MIN } from '../../protocol/lost-offsets.ts';

/** How many records the first timeline can have lost. The offsets of a timeline that has skipped are further away. */
const FIRST_LOSS_MAX = 2 ** 31;

/**
 * A bare position far above every known offset may come from a timeline that this topic does not know, as after a
 * restore of an older backup and then of a newer one. That timeline may have forked earlier, so no fork is named.
 * @param isOfThisHistory The reader's cursor has shown that it followed a timeline of this topic.
 * @throws LogError STALE_TOKEN
 */
export function expectNotLost(topic: CatalogTopic, partition: number, position: number, isOfThisHistory = false): void {
  const range = lostRangeAt(lostRangesOf(topic, partition), position);
  if (range === undefined) return;
  const timelines = timelinesOf(topic.timelines!, partition);
  const resumed = timelines.flatMap(({ resumesAt = Infinity }) => (resumesAt <= position ? [resumesAt] : []));
  const isNear = position - Math.max(range.from, ...resumed) < (resumed.length === 0 ? FIRST_LOSS_MAX : SKIPPED_MIN);
  if (isOfThisHistory || isNear) throw forked(topic.name, partition, position, range.from);
  const what =
    `Partition ${partition} of topic "${topic.name}" has lost records below offset ${position}, and the offset does ` +
    'not show which of the remaining records its reader has seen. Discard the results, and start over.';
  throw new LogError('STALE_TOKEN', what, { details: { topic: topic.name, partition, offset: position } });
}

/** A trim to such a position would remove records that its caller has never seen. @throws LogError STALE_TOKEN */
export function expectTrimNotLost(catalog: Catalog, groupId: number, before: number): void {
  const topic = catalog.topicOfGroup(groupId);
  if (topic !== undefined) expectNotLost(topic, catalog.partitionOf(groupId)!.partition, before);
}

/**
 * The backups of 0.11.0 take lost offsets for a trim, and leave out all records before them. Its mirrors split the
 * range, which fails the readers of the copy. @throws LogError UNSUPPORTED
 */
export function expectNoLostOffsets(topic: CatalogTopic, partition: number): void {
  if (lostRangesOf(topic, partition).length === 0) return;
  const what = `Topic "${topic.name}" skips the offsets of lost records, so the command of 0.11.0 cannot copy it.`;
  throw new LogError('UNSUPPORTED', `${what} Upgrade the command.`, { details: { topic: topic.name, partition } });
}

/** Whether only lost offsets lie between a fork and the first offset, as after a trim up to the first new record. */
export function isForkBefore(lost: readonly LostRange[], position: number, earliest: number): boolean {
  const isFork = position < earliest && lost.some(({ from }) => from === position);
  return isFork && offsetsBetween(lost, position, earliest) === 0;
}
