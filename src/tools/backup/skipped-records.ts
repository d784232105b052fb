/**
 * Finds the records that a backup has left in the archive of its cluster. This only reads that archive.
 *
 * If an object is missing, a restore fails before it changes anything. The archive cannot show whether that object was
 * trimmed since the backup or lost, so only the operator may accept that a partition begins later.
 */
import { crc32c } from '../../../storage/index.ts';
import { countOf, groupDigits } from '../../base/format.ts';
import type { Store } from '../../base/store.ts';
import { UsageError } from '../../base/usage-error.ts';
import { baseOffsetOf, gapBatch } from '../../protocol/copied-batch.ts';
import { LogError } from '../../protocol/index.ts';
import {
  type FoundObject,
  gapsOf,
  indexOf,
  listPartitions,
  type OffsetRange,
  unlessLost,
  withHeads,
} from '../archive/contents.ts';
import { batchesOf } from '../archive/reader.ts';
import { concurrently } from '../copy/concurrently.ts';
import type { SourceBatch } from '../copy/copy-writer.ts';
import type { SavedTopic } from './format.ts';
import type { WholeBackup } from './reader.ts';
import type { Report } from './summary.ts';

export interface ArchiveOptions {
  /** Opens the folder of a cluster in the archive. The caller closes it. */
  readonly openArchive?: ((clusterId: string) => Promise<Store>) | undefined;
  /** Begins each partition after the last skipped offset that the archive lacks. */
  readonly acceptsMissing?: boolean | undefined;
}

export interface SkippedRecords {
  /** The first offset to restore. */
  readonly earliest: number;
  /** The first offset of the batch with that record. */
  readonly firstOffset: number;
  /** The approximate size of the batches. Infinity stands for a size that is large or unknown. */
  readonly bytes: number;
  /** The batches that end after an offset. @throws ArchiveGap, StoreError */
  batches(from: number): AsyncIterable<SourceBatch>;
}

/** The skipped records by the index of the topic in the plan, and by partition. */
export type SkippedByTopic = ReadonlyMap<number, ReadonlyMap<number, SkippedRecords>>;

/** The skipped offsets of one partition. */
interface Need extends OffsetRange {
  readonly topic: SavedTopic;
  readonly at: number;
  readonly partition: number;
}

const GAP_BYTES = gapBatch(0, 1, crc32c).length;
const GAPS_SHOWN_MAX = 20;
/** A partition with more objects counts as large, so that their indexes need not be read. */
const MEASURED_OBJECTS_MAX = 4;
const ACCEPT = 'To restore only the records after the missing ones, add --accept-missing';

/**
 * @param topics The indexes in the plan of the topics to restore.
 * @throws UsageError without an archive; LogError NOT_FOUND if it lacks records; StoreError
 */
export async function findSkipped(
  { plan, end }: WholeBackup,
  topics: readonly number[],
  { openArchive, acceptsMissing, report }: ArchiveOptions & { readonly report: Report },
): Promise<SkippedByTopic> {
  const needs = topics.flatMap((at) =>
    end.topics[at]!.flatMap(({ earliest: firstOffset, archivedTo: nextOffset }, partition): Need[] =>
      nextOffset === undefined ? [] : [{ topic: plan.topics[at]!, at, partition, firstOffset, nextOffset }],
    ),
  );
  if (needs.length === 0) {
    if (openArchive !== undefined) report.info('the archive is not read, because the backup has all of these records');
    return new Map();
  }
  if (openArchive === undefined && acceptsMissing !== true) {
    const names = [...new Set(needs.map(({ topic }) => topic.name))].join(', ');
    const what = `this backup was saved with --skip-archived, and lacks the older records of ${names}`;
    throw new UsageError(`${what}. Add --archive URL, with the archive.url of cluster ${plan.clusterId}`);
  }
  const store = await openArchive?.(plan.clusterId);
  const all = store === undefined ? [] : await listPartitions(store);
  // A wrong URL must not pass for an archive that has lost everything.
  if (store !== undefined && all.length === 0) {
    const how = 'To restore only the records in the backup, replace --archive with --accept-missing';
    throw new LogError('NOT_FOUND', `${store.location} has no archived records. Check the URL. ${how}.`);
  }
  const ids = new Set(needs.map(({ topic }) => topic.id));
  const listed = all.filter(({ topicId }) => ids.has(topicId));
  const logs = store === undefined ? [] : await withHeads(store, listed);
  const located = needs.map((need) => {
    const found = logs.find(({ topicId, head }) => topicId === need.topic.id && head?.partition === need.partition);
    return { need, found, gaps: gapsOf(need, found?.objects ?? []) };
  });
  const missing = located.flatMap(({ need, gaps }) => gaps.map((gap) => `${nameOf(need)}: ${describeRange(gap)}`));
  if (missing.length > 0 && acceptsMissing !== true) throw missingError(store!, missing);
  const skipped = new Map(needs.map(({ at }) => [at, new Map<number, SkippedRecords>()]));
  await concurrently(located, async ({ need, found, gaps }) => {
    const earliest = gaps.at(-1)?.nextOffset ?? need.firstOffset;
    if (gaps.length > 0) {
      report.warn(`${nameOf(need)}: ${describeRange({ ...need, nextOffset: earliest })} are not restored`);
    }
    const read = (from: number): ReturnType<typeof batchesOf> | [] =>
      from < need.nextOffset ? batchesOf(store!, found!, from, need.nextOffset) : [];
    const isNeeded = ({ firstOffset, nextOffset }: OffsetRange): boolean =>
      nextOffset > earliest && firstOffset < need.nextOffset;
    const bytes = await expandedBytesOf(store!, found?.objects.filter(isNeeded) ?? []);
    skipped.get(need.at)!.set(need.partition, { ...(await recordsOf(need, earliest, read)), bytes });
  });
  return skipped;
}

/** Objects are compressed, so only their indexes tell how much memory their records need. */
async function expandedBytesOf(store: Store, objects: readonly FoundObject[]): Promise<number> {
  if (objects.length > MEASURED_OBJECTS_MAX) return Number.POSITIVE_INFINITY;
  let bytes = 0;
  for (const object of objects) {
    const index = await indexOf(store, object).catch(unlessLost);
    bytes += index?.blocks.reduce((sum, { entryBytes }) => sum + entryBytes, 0) ?? Number.POSITIVE_INFINITY;
  }
  return bytes;
}

async function recordsOf(
  need: Need,
  earliest: number,
  read: (from: number) => ReturnType<typeof batchesOf> | [],
): Promise<Omit<SkippedRecords, 'bytes'>> {
  const { term: termMax = Number.POSITIVE_INFINITY } = need.topic.partitions[need.partition]!;
  async function* batches(from: number): AsyncGenerator<SourceBatch> {
    for await (const { batch, firstOffset, nextOffset, term, appendTimeMs } of read(Math.max(from, earliest))) {
      // Terms do not repeat after an accepted loss or a rollback of volumes (docs/internals/raft.md).
      if (term > termMax || nextOffset > need.nextOffset) {
        const what = `The archive has other records of ${nameOf(need)} from offset ${firstOffset} on than the backup`;
        throw new LogError('STALE_TOKEN', `${what} has skipped: the cluster lost those later. Use a newer backup.`);
      }
      // The copy of a topic may have batches that only stand for a gap.
      if (batch.length > GAP_BYTES) yield { bytes: batch, appendTime: appendTimeMs };
    }
  }
  for await (const { bytes } of batches(earliest)) {
    return { earliest, firstOffset: Math.min(earliest, baseOffsetOf(bytes)), batches };
  }
  return { earliest, firstOffset: earliest, batches };
}

function missingError({ location }: Store, missing: readonly string[]): LogError {
  const more = missing.length - GAPS_SHOWN_MAX;
  const lines = [...missing.slice(0, GAPS_SHOWN_MAX), ...(more > 0 ? [`and ${countOf(more, 'other range')}`] : [])];
  const what = [`${location} lacks records that the backup has skipped:`, ...lines].join('\n  ');
  const why = "Retention, a trim or the topic's deletion may have removed them since the backup.";
  return new LogError('NOT_FOUND', `${what}\n${why} ${ACCEPT}.`);
}

function nameOf({ topic, partition }: Need): string {
  return `${topic.name}/${partition}`;
}

function describeRange({ firstOffset, nextOffset }: OffsetRange): string {
  return `offsets [${groupDigits(firstOffset)}, ${groupDigits(nextOffset)})`;
}
