/** Reads the jobs of a name from the stream index of a partition that this node leads. */
import { notIndexed } from '../../../../broker/appends/append-errors.ts';
import type { Reads } from '../../../../partition/index.ts';
import { type DecodedRecord, jobMarkIn, LogError, markerOf } from '../../../../protocol/index.ts';
import type { QueueContext } from '../../context.ts';
import type { Scan } from '../../leader/options/scanned-jobs.ts';
import type { NamedJob, Queues } from '../../machine/index.ts';

/** How many records of a stream are read between two yields. */
const RECORDS_AT_ONCE = 200;
/** How many records of a stream a lookup by name may read. */
const SEARCHED_MAX = 10_000;

/** @throws LogError NOT_LEADER, or NOT_YET while the stream index is being built. */
export function indexedReads({ host }: QueueContext, groupId: number): Reads {
  const reads = host.get(groupId)?.reads;
  if (reads === undefined) throw new LogError('NOT_LEADER');
  if (!reads.hasStreams) throw notIndexed();
  return reads;
}

interface JobSearch {
  readonly from?: number;
  readonly recordsMax?: number;
  /** Leaves out the jobs for which it is false. */
  readonly isWanted?: (record: DecodedRecord) => boolean;
}

/** Yields the offsets of the committed jobs with a name, from the newest back to the offset `from`. */
export async function* jobsNamed(
  { nextTick }: QueueContext,
  reads: Reads,
  name: Uint8Array,
  { from = 0, recordsMax = Number.POSITIVE_INFINITY, isWanted }: JobSearch,
): AsyncGenerator<number> {
  const row = reads.streamRow(name);
  if (row === undefined) return;
  const committed = { ...row, last: reads.tail - 1 };
  let records = 0;
  for await (const { record } of reads.streamBackwards(name, committed, Math.max(from, reads.earliestOf(name)))) {
    const isNamed = markerOf(record) === undefined && jobMarkIn(record.headers)?.isNamed === true;
    if (isNamed && isWanted?.(record) !== false) yield record.offset;
    records += 1;
    if (records === recordsMax) {
      throw new LogError('INVALID', `The last ${recordsMax} records of this stream are not named jobs.`);
    }
    if (records % RECORDS_AT_ONCE === 0) await nextTick();
  }
}

interface NamedPartition {
  readonly groupId: number;
  readonly machine: Queues;
  readonly admission: { findName(key: undefined, name: string): NamedJob | undefined };
}

/** Returns the offset of the last committed job in the stream of a name, except the duplicates of an outbox. */
export async function findInStream(
  context: QueueContext,
  { groupId, machine }: NamedPartition,
  name: string,
): Promise<number | undefined> {
  const jobs = jobsNamed(context, indexedReads(context, groupId), Buffer.from(name), { recordsMax: SEARCHED_MAX });
  for await (const offset of jobs) if (!machine.admitted.skipped.has(offset)) return offset;
  return undefined;
}

/**
 * Returns the last committed job that keeps a name taken in its stream. A job that was replaced or
 * skipped does so as long as the table knows the job that had the name instead.
 */
export async function findHolderInStream(
  context: QueueContext,
  { groupId, machine, admission }: NamedPartition,
  name: string,
): Promise<number | undefined> {
  const search = { recordsMax: SEARCHED_MAX };
  for await (const offset of jobsNamed(context, indexedReads(context, groupId), Buffer.from(name), search)) {
    if (!machine.admitted.skipped.has(offset) || admission.findName(undefined, name) !== undefined) return offset;
  }
  return undefined;
}

/**
 * A name that is the key of its record is taken as long as its stream has a job, finished or not.
 * @param oldest The oldest job that this scan has found in each stream. Its offsets ascend, so one search is enough.
 */
export async function hasPredecessor(
  context: QueueContext,
  scan: Scan,
  { offset, key }: DecodedRecord,
  oldest: Map<string, number>,
): Promise<boolean> {
  const { topic, groupId, admitted } = scan;
  if (topic.streams !== true || key === undefined || offset < admitted.below) return false;
  const stream = Buffer.from(key).toString('base64');
  if (!oldest.has(stream)) {
    let found = Number.POSITIVE_INFINITY;
    for await (const other of jobsNamed(context, indexedReads(context, groupId), key, {})) {
      if (!admitted.skipped.has(other)) found = other;
      if (found < offset) break;
    }
    oldest.set(stream, found);
  }
  return oldest.get(stream)! < offset;
}
