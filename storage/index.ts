/** The interface of storage: a durable log, as a library of its own. See docs/storage.md. */

export * from './disk/checksum.ts';
export type * from './disk/disk.ts';
export * from './disk/dry-run-disk.ts';
export * from './disk/errors.ts';
export * from './disk/memory-disk.ts';
export * from './disk/node-disk.ts';
export * from './disk/semaphore.ts';
export * from './log/chain.ts';
export { COMPACTED_PREFIX_BYTES, compactEntry } from './log/compacted-entry.ts';
export * from './log/data-directory.ts';
export * from './log/flush-guard.ts';
export * from './log/format.ts';
export * from './log/incoming-snapshot.ts';
export * from './log/log.ts';
export type * from './log/log-reader.ts';
export type * from './log/options.ts';
export type { Packed } from './log/pack.ts';
export type * from './log/rewrite.ts';
export type * from './log/standing.ts';
export type * from './log/stored-segment.ts';
export * from './tools/diff.ts';
export * from './tools/file-report.ts';
export * from './tools/inspect.ts';
export * from './tools/offline-repair.ts';
export { type UnpackResult, unpackLog } from './tools/unpack.ts';
export * from './tools/verify.ts';
export type * from './types.ts';
