/**
 * Everything that clients, servers and tools agree on. The code is pure and the same in Node and in browsers: it uses
 * no clock, no randomness and no connection. docs/protocol.md is its specification.
 */
export * from './access.ts';
export * from './acked-batch.ts';
export type * from './attempts.ts';
export * from './balance.ts';
export * from './bytes.ts';
export * from './crc32c.ts';
export * from './cursor.ts';
export * from './errors.ts';
export { DETAIL_TYPES, errorOf, type Failure, failureOf, shownDetails } from './failure.ts';
export { FEATURE_LEVEL } from './feature-level.ts';
export * from './fields.ts';
export * from './frame.ts';
export * from './groups.ts';
export * from './growths.ts';
export type * from './job-copies.ts';
export type * from './job-details.ts';
export * from './job-history.ts';
export * from './job-marks.ts';
export * from './job-options.ts';
export * from './joined.ts';
export * from './key-partition.ts';
export * from './later.ts';
export * from './leases.ts';
export * from './limits.ts';
export * from './memoized.ts';
export * from './messages.ts';
export * from './names.ts';
export * from './operations.ts';
export * from './outbox.ts';
export * from './overview.ts';
export * from './queues.ts';
export * from './read-token.ts';
export * from './record-batch.ts';
export * from './record-batch-builder.ts';
export * from './records.ts';
export type * from './replicas.ts';
export { mayShareSlab } from './small-bytes.ts';
export type * from './stored-schedules.ts';
export * from './streams.ts';
export { type BatchPart, hasPlainRecords, type KeyedRecord, visitKeys, withoutFirst } from './thin-batch.ts';
export * from './timelines.ts';
export * from './topic-id.ts';
export * from './topics.ts';
export * from './transactions.ts';
export * from './values.ts';
