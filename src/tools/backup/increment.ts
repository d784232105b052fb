/**
 * An increment is a whole backup without the batches that its parent has. It holds retention, exports all state and
 * plans its tails like any other, and then continues the parent's records as a resumed backup continues its own.
 *
 * A topic is saved whole if it is new, if its kind, compaction or timeline has changed, or if its log is no longer the
 * one that the parent saved, as after a loss or when a disk was rolled back. So is a partition whose archived records
 * the parent has skipped, unless the increment skips them too. If only an unreadable archive could show a difference,
 * the increment continues its parent with a warning, unless the topic has accepted a loss. Its end block then names
 * that comparison, and each later increment repeats the comparison until the archive has decided it.
 */

import { historyOf, isSameTimeline, LogError, mayHaveLoss, readBatchHeader } from '../../protocol/index.ts';
import { lineageOf } from '../../protocol/lineage.ts';
import { isArchiveUnavailable } from '../../protocol/refusals.ts';
import { concurrently } from '../copy/concurrently.ts';
import { findFork, isTrimmed, readFrom, UNCHECKED, uncheckedWarning } from '../copy/read-batches.ts';
import { ignoring } from '../copy/refusal.ts';
import {
  type BackupEnd,
  type BackupPlan,
  firstStoredOf,
  type InheritedPartition,
  mayHaveGaps,
  type PointEnd,
  type SavedTopic,
  TAIL_UNKNOWN,
} from './format.ts';
import { levelOf, type Saving, tailOf } from './plan.ts';
import type { BackupCheck } from './reader.ts';
import { nextOffsetOf } from './save-partition.ts';
import { archivedRangeOf, skipsArchived } from './skip-archived.ts';

export interface Parent {
  readonly file: string;
  readonly sha256: string;
  readonly plan: BackupPlan;
  readonly end: BackupEnd;
}

/** The increment must be written again, with this topic saved whole. */
export class StaleParentError extends Error {
  override readonly name = 'StaleParentError';
  readonly topicId: number;

  constructor({ name, id }: SavedTopic) {
    super(`${name} is saved whole, because its tombstones may have expired since the last recovery point`);
    this.topicId = id;
  }
}

/**
 * Writes the parent block.
 * @param excluded The ids of topics to save whole.
 * @returns the ends in the inherited records that could not be compared with the source.
 */
export async function inherit(
  saving: Saving,
  parent: Parent,
  excluded: ReadonlySet<number>,
): Promise<readonly PointEnd[]> {
  const { writer, report } = saving;
  const { clusterId, topics } = writer.plan;
  const indexes = new Map(parent.plan.topics.map(({ id }, at) => [id, at]));
  const candidates = topics.flatMap((now, topic): readonly InheritedPartition[] => {
    const at = indexes.get(now.id);
    if (at === undefined || excluded.has(now.id) || parent.end.deleted?.includes(at) === true) return [];
    if (!isSameKind(parent.plan.topics[at]!, now, clusterId)) return [];
    return parent.end.topics[at]!.flatMap((saved, partition) => {
      if (saved.archivedTo !== undefined && !skipsArchived(saving, topic)) return [];
      const earliest = firstStoredOf(saved);
      const { tail, bytes, records = tail - earliest } = saved;
      const lastBatch = parent.end.lastBatches?.[at]?.[partition];
      return lastBatch && earliest < tail ? [{ topic, partition, earliest, tail, bytes, records, lastBatch }] : [];
    });
  });
  const diverged = new Set<number>();
  /** The unchecked ends of each candidate that may be continued. */
  const continued = new Map<InheritedPartition, readonly PointEnd[]>();
  await concurrently(candidates, async (candidate) => {
    const { topic, partition, tail } = candidate;
    const unchecked: PointEnd[] = [];
    for (const end of endsToCompare(parent, indexes.get(topics[topic]!.id)!, candidate)) {
      const verdict = await compare(saving, topic, end).catch(ignoring('TOPIC_NOT_FOUND', 'PARTITION_NOT_FOUND'));
      if (verdict === 'diverged') diverged.add(topic);
      if (verdict === 'diverged' || verdict === undefined || (verdict === 'trimmed' && end.tail === tail)) return;
      if (verdict !== UNCHECKED) continue;
      unchecked.push(end);
      const what = `the end of ${end.tail === tail ? 'the last' : 'an earlier'} recovery point at offset ${end.tail}`;
      report.warn(uncheckedWarning({ topic: topics[topic]!.name, partition }, what));
    }
    continued.set(candidate, unchecked);
  });
  for (const topic of diverged) {
    report.warn(`${topics[topic]!.name} is saved whole, because its log differs from that of the last recovery point`);
  }
  const partitions = candidates.filter((each) => continued.has(each) && !diverged.has(each.topic));
  const { file, sha256, plan } = parent;
  await writer.write({ kind: 'parent', parent: { file, sha256, takenAtMs: plan.takenAtMs, partitions } });
  return partitions.flatMap((each) => continued.get(each)!);
}

/** The ends that the parent has left unchecked, and its own end. @param at The index of the topic in its plan. */
function endsToCompare(
  { plan, end }: Parent,
  at: number,
  { partition, tail, lastBatch }: InheritedPartition,
): readonly PointEnd[] {
  const { id: topicId, partitions } = plan.topics[at]!;
  const earlier = end.unchecked?.filter((each) => each.topicId === topicId && each.partition === partition) ?? [];
  // An earlier end at the same offset has a term that is no higher, so it covers the parent's end.
  if (earlier.some((each) => each.tail === tail)) return earlier;
  return [...earlier, { topicId, partition, tail, lastBatch, planned: partitions[partition] }];
}

function isSameKind(before: SavedTopic, now: SavedTopic, clusterId: string): boolean {
  const kindOf = ({ name, streams, streamsFrom, compaction, compactionEpoch, hasTimes }: SavedTopic): string =>
    JSON.stringify([name, streams, streamsFrom, compaction?.tombstoneRetentionMs, compactionEpoch, hasTimes]);
  if (kindOf(before) !== kindOf(now) || now.partitions.length < before.partitions.length) return false;
  return isSameTimeline(historyOf(before, clusterId).at(-1)!, historyOf(now, clusterId).at(-1)!);
}

type Verdict = 'continues' | 'trimmed' | 'diverged' | typeof UNCHECKED;

/**
 * Compares the end of a recovery point with the source: first its cursor, and then its last batch, because
 * earlier versions have no cursors.
 * @param topic The index of the topic in the plan of the increment.
 */
async function compare(
  saving: Saving,
  topic: number,
  { partition, tail, lastBatch, planned: before }: PointEnd,
): Promise<Verdict> {
  const planned = saving.writer.plan.topics[topic]!;
  const range = planned.partitions[partition]!;
  const tailNow = range.tail === TAIL_UNKNOWN ? (await tailOf(saving, planned.name, partition)).offset : range.tail;
  if (tailNow < tail) return 'diverged';
  if (range.earliest >= tail) return 'trimmed';
  // The archive has all of the parent's records, so comparing them would need the store in vain.
  if (skipsArchived(saving, topic) && (await archivedRangeOf(saving, topic, partition)).nextOffset >= tail)
    return 'trimmed';
  const { client } = saving;
  const source = { client, topic: planned.name, partition, isArchived: planned.archive !== undefined };
  if (before?.term !== undefined) {
    const seen = { lineage: lineageOf(planned, partition, saving.writer.plan.clusterId), term: before.term };
    const end = { offset: Math.min(tail, before.tail), seen };
    const fork = await findFork(source, end, levelOf(saving).level);
    if (fork === UNCHECKED && end.offset === tail) return UNCHECKED;
    if (typeof fork === 'number') return 'diverged';
  }
  const read = await readFrom(client.topic(planned.name), partition, tail - 1, planned.id, 1).catch(
    (error: unknown) => {
      if (isArchiveUnavailable(error) && !mayHaveLoss(planned)) return undefined;
      throw error;
    },
  );
  if (read === undefined) return UNCHECKED;
  if (isTrimmed(read)) return 'trimmed';
  // The entry is damaged on every replica, so the parent has the only copy.
  if (LogError.is(read)) return 'continues';
  const batch = read.batches[0]?.bytes;
  // Compaction and erasing remove batches and records, but keep the offsets of a batch.
  const isSparse = mayHaveGaps(planned);
  if (batch === undefined || readBatchHeader(batch).baseOffset >= tail) return isSparse ? 'continues' : 'diverged';
  const { baseOffset, recordCount, crc } = readBatchHeader(batch);
  if (baseOffset !== lastBatch.baseOffset || nextOffsetOf(batch) !== tail) return 'diverged';
  return crc === lastBatch.crc || (isSparse && recordCount !== lastBatch.recordCount) ? 'continues' : 'diverged';
}

/**
 * Called after a gap was found among the new records of a partition. If that hides an expired tombstone, the parent's
 * record of the key would return. Half of the retention is a margin for the clocks of the nodes and of other writers.
 * @throws StaleParentError
 */
export function expectTombstones({ env, writer }: Saving, topic: number, partition: number): void {
  const { parent } = writer.check;
  const planned = writer.plan.topics[topic]!;
  if (parent === undefined || planned.compaction === undefined) return;
  if (!parent.partitions.some((each) => each.topic === topic && each.partition === partition)) return;
  const ageMs = env.clock.nowMs() - parent.takenAtMs;
  const isRecent = ageMs >= 0 && ageMs < planned.compaction.tombstoneRetentionMs / 2;
  if (!isRecent || planned.hasChangedCompaction === true) throw new StaleParentError(planned);
}

/** Adds what the next increment needs to an end block. */
export function withLastBatches(end: BackupEnd, check: BackupCheck, unchecked: readonly PointEnd[]): BackupEnd {
  const lastBatches = end.topics.map((saved, topic) =>
    saved.map((_, partition) => check.progressOf(topic, partition)?.lastBatch ?? null),
  );
  return { ...end, lastBatches, ...(unchecked.length > 0 && { unchecked }) };
}
