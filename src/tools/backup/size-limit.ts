/**
 * The earlier files of a chain have records that the source has compacted or erased since. They count toward `maxBytes`
 * until the target has removed them again, and a trim by size would come first and remove the oldest live records.
 */
import { type InheritedPartition, mayHaveGaps } from './format.ts';
import type { BackupSource } from './reader.ts';

/** Records that fill less than this fraction of the limit leave room for the headers of their entries, and for more. */
const SAFE_SHARE = 1 / 2;

/**
 * A size limit that leaves each partition at least the room that it had in the source.
 * @param at The index of the topic in the plan.
 * @returns undefined if the saved limit is enough.
 */
export function raisedSizeLimit(source: BackupSource, at: number): number | undefined {
  const { plan, check } = source.backup;
  const topic = plan.topics[at]!;
  const { maxBytes } = topic.retention;
  if (!mayHaveGaps(topic) || typeof maxBytes !== 'number') return undefined;
  const bytesBelow = (partition: number, offset: number): number =>
    (source.blocksOf(at, partition)?.locations ?? [])
      .filter(({ firstOffset }) => firstOffset < offset)
      .reduce((sum, { position, end }) => sum + end - position, 0);
  const isAtRisk = ({ topic: index, partition }: InheritedPartition): boolean =>
    index === at && bytesBelow(partition, Number.POSITIVE_INFINITY) > maxBytes * SAFE_SHARE;
  const atRisk = check.parent?.partitions.filter(isAtRisk) ?? [];
  const inherited = Math.max(0, ...atRisk.map(({ partition, tail }) => bytesBelow(partition, tail)));
  return inherited > 0 ? maxBytes + inherited : undefined;
}
