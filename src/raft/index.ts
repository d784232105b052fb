/**
 * The interface of the Raft core. The core is synchronous and pure: no clock, disk, socket or payload, and
 * no randomness except the function in its options.
 */
export * from './invariants.ts';
export * from './membership.ts';
export type * from './options.ts';
export type * from './progress.ts';
export * from './quorum.ts';
export * from './raft.ts';
export type * from './types.ts';
