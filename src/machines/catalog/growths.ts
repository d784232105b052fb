/**
 * The growths of a topic: when partitions were added, and the tails that readers pass before they start those
 * partitions. growth-tails.ts explains the rule. A topic keeps its last GROWTHS_MAX growths until it is deleted.
 */
import { GROWTHS_MAX, type Growth, mergedGrowths, type SourceGrowths } from '../../protocol/index.ts';
import type { CatalogOutcome, CatalogTopic } from './types.ts';

/** Completes the growth from as many partitions as there are tails, unless an earlier entry has. */
export interface GrowthTailsCommand {
  readonly kind: 'set-growth-tails';
  readonly topicId: number;
  readonly tails: readonly number[];
  /** The topic's lastTimelineOf() before the tails were read. */
  readonly timeline: number;
  /** Lowers the stored tails to these instead, because a partition has lost records. */
  readonly lowers?: true | undefined;
}

/** Gives a copy the growths of its source. */
export interface CopiedGrowthsCommand {
  readonly kind: 'set-growths';
  readonly topicId: number;
  readonly source: SourceGrowths;
  /** The topic's lastTimelineOf() when the request arrived. The tails describe the records of that history. */
  readonly timeline: number;
}

/** Changes whenever a loss or a promotion may have moved the end of a partition back. */
export function lastTimelineOf({ timelines }: CatalogTopic): number {
  return timelines?.at(-1)?.number ?? 0;
}

/** The growths after partitions were added to this topic. */
export function growthsAfterAdding({ growths = [], partitions }: CatalogTopic): readonly Growth[] {
  return [...growths, { from: partitions.length }].slice(-GROWTHS_MAX);
}

/** @returns the changed topic, or why it stays as it is. */
export function withGrowthTails(topic: CatalogTopic, command: GrowthTailsCommand): CatalogTopic | CatalogOutcome {
  const growth = topic.growths?.find(({ from }) => from === command.tails.length);
  if (growth === undefined) return 'not-found';
  if (growth.tails !== undefined && command.lowers !== true) return 'exists';
  if (command.timeline !== lastTimelineOf(topic)) return 'changed';
  const tails = command.tails.map((tail, partition) => Math.min(tail, growth.tails?.[partition] ?? tail));
  return { ...topic, growths: topic.growths?.map((each) => (each === growth ? { from: each.from, tails } : each)) };
}

/**
 * Lowers each tail to the end of its partition, because no reader could pass a higher one.
 * @param endOf Returns the offset at which a partition continues, or Infinity if it has lost nothing.
 */
export function growthsEndingAt(
  { growths }: CatalogTopic,
  endOf: (partition: number) => number,
): readonly Growth[] | undefined {
  return growths?.map(({ from, tails }) => ({
    from,
    ...(tails && { tails: tails.map((tail, partition) => Math.min(tail, endOf(partition))) }),
  }));
}

export function withCopiedGrowths(copy: CatalogTopic, command: CopiedGrowthsCommand): CatalogTopic | CatalogOutcome {
  if (command.timeline !== lastTimelineOf(copy)) return 'changed';
  const growths = mergedGrowths(copy.growths ?? [], command.source);
  return { ...copy, growths: growths.length === 0 ? undefined : growths };
}

/** The growths of a copy that opens with these tails. Its mirror may have ended before it added all partitions. */
export function openedGrowths(
  copy: CatalogTopic,
  tails: readonly number[],
): Pick<CatalogTopic, 'growths' | 'multipliedFrom'> {
  const lowered = growthsEndingAt(copy, (partition) => tails[partition] ?? 0) ?? [];
  const growths = lowered.filter(({ from }) => from < copy.partitions.length);
  if (growths.length === 0) return { growths: undefined };
  return { growths, multipliedFrom: multipliedFromOf(copy, growths) };
}

/** A copy is created with the partitions that its source has by then, so only the growths show the earlier counts. */
function multipliedFromOf(
  { partitions, multipliedFrom }: CatalogTopic,
  growths: readonly Growth[],
): number | undefined {
  let count = partitions.length;
  for (const { from } of growths.toReversed()) {
    if (count % from !== 0) break;
    count = from;
  }
  return count < (multipliedFrom ?? partitions.length) ? count : multipliedFrom;
}
