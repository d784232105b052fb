/** Turns the records that the scanner has read into the jobs of an `admit` command. */
import type { CatalogTopic } from '../../../../machines/index.ts';
import { crc32c } from '../../../../partition/index.ts';
import {
  type DecodedRecord,
  firstLeftBy,
  JOB_HEADER,
  MARKER_HEADER,
  markerOf,
  OPTIONS_HEADER,
  optionsIn,
  recordsOfJobs,
  releasedOptionsIn,
  type StoredOptions,
  timelinesIn,
} from '../../../../protocol/index.ts';
import type { QueueContext } from '../../context.ts';
import { keyHashOf, nameHashOf } from '../../key-hash.ts';
import type { Admitted, AdmittedJob, NameClaim } from '../../machine/index.ts';

/** A partition whose admission is on. */
export interface Source {
  readonly topic: CatalogTopic;
  readonly groupId: number;
  readonly admitted: Admitted;
}

/** The records of such a partition in [from, before). */
export interface Scan extends Source {
  readonly from: number;
  readonly before: number;
  /** See Reads.markersFrom. */
  readonly markersFrom: number;
}

/** Whether the stream of a record's name has an earlier job. `oldest` caches the searches of one scan. */
export type PredecessorSearch = (
  context: QueueContext,
  scan: Scan,
  record: DecodedRecord,
  oldest: Map<string, number>,
) => Promise<boolean>;

/** How many records are examined between two yields. */
const RECORDS_AT_ONCE = 1_000;
const OPTIONS_BYTES = Buffer.from(OPTIONS_HEADER);
const STREAM_BYTES = [JOB_HEADER, MARKER_HEADER].map((header) => Buffer.from(header));
const NO_OPTIONS = {
  dueMs: 0,
  keyHash: 0,
  priority: 0,
  policy: undefined,
  isNameKey: false,
  keepNameMs: 0,
  isExempt: false,
} as const;

/** Looks for the name of a header, without decoding the batch. With streams, stream names and markers count. */
export function mayHaveOptions(batch: Uint8Array, hasStreams: boolean): boolean {
  const bytes = Buffer.from(batch.buffer, batch.byteOffset, batch.byteLength);
  return bytes.includes(OPTIONS_BYTES) || (hasStreams && STREAM_BYTES.some((header) => bytes.includes(header)));
}

/** The records of a batch, unless none of them can have a name. */
export function recordsIfNamed(batch: Uint8Array): readonly DecodedRecord[] {
  return mayHaveOptions(batch, true) ? recordsOfJobs(batch).records : [];
}

export function hasStreamNames(batch: Uint8Array): boolean {
  return recordsIfNamed(batch).some((record) => releasedOptionsIn(record)?.name !== undefined);
}

export async function jobsIn(
  context: QueueContext,
  scan: Scan,
  { batches, appendTimes }: { readonly batches: readonly Uint8Array[]; readonly appendTimes: readonly number[] },
  hasPredecessor: PredecessorSearch,
): Promise<readonly AdmittedJob[]> {
  const { topic, from, before, markersFrom } = scan;
  const hasStreams = (topic.streams ?? topic.wasSwitched) === true;
  const jobs: AdmittedJob[] = [];
  /** The last of these jobs for each name that is a key, by its hash. */
  const inStreams = new Map<string, number>();
  const oldest = new Map<string, number>();
  let examined = 0;
  for (const [at, batch] of batches.entries()) {
    for (const record of mayHaveOptions(batch, hasStreams) ? recordsOfJobs(batch).records : []) {
      if (record.offset < from || record.offset >= before) continue;
      examined += 1;
      if (examined % RECORDS_AT_ONCE === 0) await context.nextTick();
      const isMarker = hasStreams && record.offset >= markersFrom && markerOf(record) !== undefined;
      const options = optionsIn(record, topic.name, crc32c) ?? streamName(record, hasStreams);
      const job = isMarker
        ? releaseOf(scan, record, inStreams)
        : options && jobOf(scan, record, options, appendTimes[at]!);
      if (job === undefined) continue;
      const mayRepeat = job.isNameKey && job.claim === 'unique' && options?.isChecked !== true;
      const isRepeated = mayRepeat && (await hasPredecessor(context, scan, record, oldest));
      jobs.push(isRepeated ? { ...job, claim: 'duplicate' } : job);
      if (job.isNameKey && !isRepeated) inStreams.set(`${job.name}`, job.offset);
    }
  }
  return jobs;
}

/** Like jobsIn(), for batches that are about to be replicated. Undefined on a topic with streams, which needs reads. */
export function jobsInRound(
  scan: Source,
  batches: readonly Uint8Array[],
  nowMs: number,
): readonly AdmittedJob[] | undefined {
  const { topic } = scan;
  if ((topic.streams ?? topic.wasSwitched) === true) return undefined;
  const records = batches.flatMap((batch) => (mayHaveOptions(batch, false) ? recordsOfJobs(batch).records : []));
  return records.flatMap((record) => {
    const options = optionsIn(record, topic.name, crc32c);
    return options === undefined ? [] : [jobOf(scan, record, options, nowMs)];
  });
}

/** The jobs of the records whose options need a row. Their delays are left out. */
export function jobsWithRowsIn(scan: Source, records: readonly DecodedRecord[]): readonly AdmittedJob[] {
  const { name: topic, streams, wasSwitched } = scan.topic;
  return records
    .flatMap((record) => {
      const options = optionsIn(record, topic, crc32c) ?? streamName(record, (streams ?? wasSwitched) === true);
      return options === undefined ? [] : [jobOf(scan, record, options, Number.POSITIVE_INFINITY)];
    })
    .filter(({ priority, policy, name }) => priority > 0 || (policy ?? name) !== undefined);
}

/** The jobs of the records that have a stream name. */
export function jobsWithStreamNamesIn(scan: Source, records: readonly DecodedRecord[]): readonly AdmittedJob[] {
  return records.flatMap((record) => {
    const options = streamName(record, true);
    return options === undefined ? [] : [jobOf(scan, record, options, 0)];
  });
}

/** The scanner admits only the name of a job in the released form. MarkedJobs applies its delay. */
function streamName(record: DecodedRecord, hasStreams: boolean): StoredOptions | undefined {
  const options = hasStreams ? releasedOptionsIn(record) : undefined;
  return options?.name === undefined ? undefined : { ...options, dueMs: 0 };
}

function jobOf(
  scan: Source,
  { offset, key }: DecodedRecord,
  options: StoredOptions,
  appendTimeMs: number,
): AdmittedJob {
  const { name, isNameKey = false, isChecked = false, keepNameMs, dueMs, priority, maxDeliveries, backoffMs } = options;
  const secret = scan.admitted.secret!;
  // Two keys that are no valid text may be decoded as the same name.
  const ofKey = isNameKey && key !== undefined ? nameHashOf(secret, undefined, key) : undefined;
  return {
    offset,
    dueMs: dueMs > appendTimeMs ? dueMs : 0,
    keyHash: keyHashOf(key),
    priority,
    policy: (maxDeliveries ?? backoffMs) === undefined ? undefined : { maxDeliveries, backoffMs },
    name: name === undefined ? undefined : (ofKey ?? nameHashOf(secret, key, name)),
    isNameKey,
    keepNameMs,
    claim: claimOf(scan, offset, options),
    // Any appender can write these flags, so they exempt no name that outlasts its job.
    isExempt: (isNameKey || isChecked) && keepNameMs === 0,
  };
}

/** @returns undefined if the marker removes no job that holds its key as a name. */
function releaseOf({ admitted }: Scan, marker: DecodedRecord, scanned: Map<string, number>): AdmittedJob | undefined {
  const { offset, key } = marker;
  if (key === undefined) return undefined;
  const name = nameHashOf(admitted.secret!, undefined, key);
  const holder = scanned.get(`${name}`) ?? admitted.find(name, 0)?.offset ?? offset;
  const end = markerOf(marker) === 'delete' ? offset : Math.min(offset, firstLeftBy(marker));
  return holder < end ? { ...NO_OPTIONS, offset, name, claim: 'release' } : undefined;
}

/**
 * The imported state of a copy may be older than its records, and so call a job unfinished whose name was free at the
 * source. The job that reused the name must not be lost.
 */
function claimOf({ topic, groupId }: Source, offset: number, { replace, isChecked }: StoredOptions): NameClaim {
  if (replace) return 'replace';
  if (isChecked !== true || topic.timelines === undefined) return 'unique';
  const { partition } = topic.partitions.find((placed) => placed.groupId === groupId)!;
  return offset < timelinesIn(topic.timelines, partition).at(-1)!.firstOffset ? 'succeed' : 'unique';
}
