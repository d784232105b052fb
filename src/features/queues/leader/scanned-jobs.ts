/** Turns the records that the scanner has read into the jobs of an `admit` command. */
import type { CatalogTopic } from '../../../machines/index.ts';
import { crc32c } from '../../../partition/index.ts';
import {
  type DecodedRecord,
  JOB_HEADER,
  markerOf,
  OPTIONS_HEADER,
  optionsIn,
  recordsOfJobs,
  releasedOptionsIn,
  type StoredOptions,
} from '../../../protocol/index.ts';
import type { QueueContext } from '../context.ts';
import { keyHashOf, nameHashOf } from '../key-hash.ts';
import type { Admitted, AdmittedJob, NameClaim } from '../machine/index.ts';
import { indexedReads, jobsNamed } from './name-index.ts';

/** The records in [from, before) of a partition whose admission is on. */
export interface Scan {
  readonly topic: CatalogTopic;
  readonly groupId: number;
  readonly admitted: Admitted;
  readonly from: number;
  readonly before: number;
}

/** How many records are examined between two yields. */
const RECORDS_AT_ONCE = 1_000;
const OPTIONS_BYTES = Buffer.from(OPTIONS_HEADER);
const MARK_BYTES = Buffer.from(JOB_HEADER);

/** Looks for the name of a header, without decoding the batch. @param hasMarks Whether JOB_HEADER counts too. */
export function mayHaveOptions(batch: Uint8Array, hasMarks: boolean): boolean {
  const bytes = Buffer.from(batch.buffer, batch.byteOffset, batch.byteLength);
  return bytes.includes(OPTIONS_BYTES) || (hasMarks && bytes.includes(MARK_BYTES));
}

export function hasReleasedNames(batch: Uint8Array): boolean {
  const records = mayHaveOptions(batch, true) ? recordsOfJobs(batch).records : [];
  return records.some((record) => releasedOptionsIn(record)?.name !== undefined);
}

export async function jobsIn(
  context: QueueContext,
  scan: Scan,
  { batches, appendTimes }: { readonly batches: readonly Uint8Array[]; readonly appendTimes: readonly number[] },
): Promise<readonly AdmittedJob[]> {
  const { topic, admitted, from, before } = scan;
  const hasMarks = (topic.streams ?? topic.wasSwitched) === true;
  const jobs: AdmittedJob[] = [];
  let examined = 0;
  for (const [at, batch] of batches.entries()) {
    for (const record of mayHaveOptions(batch, hasMarks) ? recordsOfJobs(batch).records : []) {
      const { offset, key } = record;
      if (offset < from || offset >= before || (hasMarks && markerOf(record) !== undefined)) continue;
      examined += 1;
      if (examined % RECORDS_AT_ONCE === 0) await context.nextTick();
      const options = optionsIn(record, topic.name, crc32c) ?? (hasMarks ? releasedOptionsIn(record) : undefined);
      if (options === undefined) continue;
      const { name, isNameKey = false, isChecked = false, keepNameMs, priority, maxDeliveries, backoffMs } = options;
      const isRepeated = isNameKey && !options.replace && !isChecked && (await hasPredecessor(context, scan, record));
      jobs.push({
        offset,
        dueMs: options.dueMs > appendTimes[at]! ? options.dueMs : 0,
        keyHash: keyHashOf(key),
        priority,
        policy: (maxDeliveries ?? backoffMs) === undefined ? undefined : { maxDeliveries, backoffMs },
        name: name === undefined ? undefined : nameHashOf(admitted.secret!, isNameKey ? undefined : key, name),
        keepNameMs,
        claim: isRepeated ? 'duplicate' : claimOf(scan, offset, options),
        isExempt: isNameKey || isChecked,
      });
    }
  }
  return jobs;
}

/**
 * The imported state of a copy may be older than its records, and so call a job unfinished whose name was free at the
 * source. The job that reused the name must not be lost.
 */
function claimOf({ topic, groupId }: Scan, offset: number, { replace, isChecked }: StoredOptions): NameClaim {
  if (replace) return 'replace';
  if (isChecked !== true || topic.timelines === undefined) return 'unique';
  const { partition } = topic.partitions.find((placed) => placed.groupId === groupId)!;
  return offset < (topic.timelines.at(-1)!.firstOffsets[partition] ?? 0) ? 'succeed' : 'unique';
}

/** A name that is the key of its record is taken as long as its stream has a job, finished or not. */
async function hasPredecessor(context: QueueContext, scan: Scan, { offset, key }: DecodedRecord): Promise<boolean> {
  const { topic, groupId, admitted } = scan;
  if (topic.streams !== true || key === undefined || offset < admitted.below) return false;
  for await (const other of jobsNamed(context, indexedReads(context, groupId), key, {})) {
    if (other < offset && !admitted.skipped.has(other)) return true;
  }
  return false;
}
