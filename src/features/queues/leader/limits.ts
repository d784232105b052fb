/** The limits of one queue in one partition. */
import { QUEUE_AHEAD_MAX, QUEUE_OPEN_MAX, WORKER_JOBS_MAX } from '../../../protocol/index.ts';
import type { QueueContext } from '../context.ts';
import type { Queue } from '../machine/index.ts';

export interface QueueLimits {
  readonly open: number;
  readonly ahead: number;
  readonly workerJobs: number;
  /** Beyond this number of workers, those without a job or a request are forgotten before their leases end. */
  readonly workers: number;
}

export const QUEUE_LIMITS: QueueLimits = {
  open: QUEUE_OPEN_MAX,
  ahead: QUEUE_AHEAD_MAX,
  workerJobs: WORKER_JOBS_MAX,
  workers: 10_000,
};

export function limitsOf({ options }: QueueContext, topic: string): QueueLimits {
  return options.queueLimits?.get(topic) ?? QUEUE_LIMITS;
}

/** Whether so many records were dispatched out of order that the oldest ones must go first. */
export function hasTooManyGaps(queue: Queue | undefined, limits: QueueLimits): boolean {
  return (queue?.ahead.runCount ?? 0) >= limits.ahead;
}
