/** The limits of one queue in one partition. */
import { QUEUE_OPEN_MAX, WORKER_JOBS_MAX } from '../../../protocol/index.ts';
import type { QueueContext } from '../context.ts';

export interface QueueLimits {
  readonly open: number;
  /** The size of the read-ahead index, in records. */
  readonly indexed: number;
  readonly workerJobs: number;
  /** Beyond this number of workers, those without a job or a request are forgotten before their leases end. */
  readonly workers: number;
  /** The age of a segment from which its postponed jobs are carried. */
  readonly carryAfterMs: number;
  /** The age from which a parcel is repacked for retention, however little that frees. */
  readonly repackAfterMs: number;
  /** The taken names of the partition, which all its queues share. */
  readonly names: number;
}

const QUEUE_INDEXED_MAX = 4_000_000;
const JOB_NAMES_MAX = 2_000_000;

/** The names under which the use of a limit is reported. */
export const SHARED_LIMITS = ['QUEUE_OPEN_MAX', 'QUEUE_INDEXED_MAX'] as const;
export type SharedLimit = (typeof SHARED_LIMITS)[number];

export const QUEUE_LIMITS: QueueLimits = {
  open: QUEUE_OPEN_MAX,
  indexed: QUEUE_INDEXED_MAX,
  workerJobs: WORKER_JOBS_MAX,
  workers: 10_000,
  carryAfterMs: 3_600_000,
  repackAfterMs: 86_400_000,
  names: JOB_NAMES_MAX,
};

export function limitsOf({ options }: QueueContext, topic: string): QueueLimits {
  return { ...QUEUE_LIMITS, indexed: options.keyIndexMax ?? QUEUE_LIMITS.indexed, ...options.queueLimits?.get(topic) };
}

/** The room on top of a limit that only keys below their share may use. */
export function reserveOf(limit: number): number {
  return Math.ceil(limit / 4);
}
