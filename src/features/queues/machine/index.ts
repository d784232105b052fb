/** What the rest of the feature uses of its state machine. */

export type {
  AdmissionCommand,
  AdmittedJob,
  AdmittedPage,
  NameClaim,
  RecoveredJobs,
  ScannedJobs,
} from './admission-commands.ts';
export * from './admitted.ts';
export type { Parcel } from './carried.ts';
export * from './commands.ts';
export type { Duplicate } from './enqueues.ts';
export { isRedriven } from './job-stages.ts';
export type { JobRow } from './job-table.ts';
export * from './offset-set.ts';
export { NAME_HASH, type NameHash, OPTION_ROWS } from './option-rows.ts';
export type { DispatchOptions } from './option-table.ts';
export * from './outcomes.ts';
export * from './queue.ts';
export * from './queues.ts';
export { deliveryKey } from './removed-jobs.ts';
export { CRASHES_MAX, FORGIVEN_MAX, type Standing } from './standing.ts';
export type * from './types.ts';
