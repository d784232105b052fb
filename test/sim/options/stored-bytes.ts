/** After the retention period, what a replica stores depends only on the unfinished jobs of its partition. */
import type { Job } from './story.ts';

export interface StoredLog {
  readonly node: string;
  /** The size of its segment files. */
  readonly bytes: number;
  readonly logStart: number;
  readonly tail: number;
}

/** Old parcels are packed again once that frees twice their size. */
const BYTES_PER_LIVE_BYTE = 3;
/** The options of a job in its header, and its share of the commands. */
const BYTES_PER_JOB = 200;
/** The active segment, and a partly used one at the start. */
const SPARE_SEGMENTS = 2;

/**
 * Describes what the log stores beyond that.
 * @param segmentBytes The size of a full segment, with the batch that exceeds its limit.
 */
export function surplusOf(log: StoredLog, unfinished: readonly Job[], segmentBytes: number): string | undefined {
  const { node, bytes, logStart, tail } = log;
  if (logStart < tail) return `${node} retains the records from ${logStart} to ${tail}`;
  const live = bytesOf(unfinished);
  const allowed = BYTES_PER_LIVE_BYTE * live + SPARE_SEGMENTS * segmentBytes;
  return bytes > allowed ? `${node} stores ${bytes} bytes for ${unfinished.length} jobs of ${live} bytes` : undefined;
}

/** Like surplusOf(), for a topic that has only a size limit. */
export function excessOf({ node, bytes }: StoredLog, maxBytes: number, segmentBytes: number): string | undefined {
  return bytes > maxBytes + SPARE_SEGMENTS * segmentBytes ? `${node} stores ${bytes} bytes of ${maxBytes}` : undefined;
}

const SIZES = new WeakMap<Job, number>();

/** An upper bound of what the copies of these jobs take. */
export function bytesOf(jobs: readonly Job[]): number {
  for (const job of jobs) if (!SIZES.has(job)) SIZES.set(job, JSON.stringify(job.request).length + BYTES_PER_JOB);
  return jobs.reduce((sum, job) => sum + SIZES.get(job)!, 0);
}
