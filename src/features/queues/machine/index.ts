/** What the rest of the feature uses of its state machine. */
export type { Parcel } from './carried.ts';
export * from './commands.ts';
export * from './offset-set.ts';
export * from './outcomes.ts';
export * from './queue.ts';
export * from './queues.ts';
export { deliveryKey } from './removed-jobs.ts';
export { CRASHES_MAX, FORGIVEN_MAX, type Standing } from './standing.ts';
export type * from './types.ts';
