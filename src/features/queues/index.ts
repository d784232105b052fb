/** What the API uses of the queues feature. */

export { keysOfJobs } from './jobs/enqueue.ts';
export { Queues, type TakeResult } from './queues.ts';
export { mergeStalls, type QueueUse, STALL_REASONS, STALL_SECONDS, type Stall } from './stalls.ts';
