/** The types of BullMQ whose properties are options. */
import type * as bullmq from 'bullmq';

export interface Declared {
  readonly queue: bullmq.QueueOptions;
  readonly worker: bullmq.WorkerOptions;
  readonly events: bullmq.QueueEventsOptions;
  readonly job: bullmq.JobsOptions;
  readonly repeat: bullmq.RepeatOptions;
}
