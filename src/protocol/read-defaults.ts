/**
 * The rules for a request that names no partition or no read level, which nodes and clients share.
 *
 * Invariant: such a request never returns a part of a topic as if it were the whole.
 */
import type { CursorParts } from './cursor.ts';
import { LogError } from './errors.ts';
import type { ReadToken, StartAt } from './messages.ts';

/**
 * The partition that a read names by its cursor or its token, if any. A cursor of partition 0 alone names none, because
 * its reader may have begun when the topic had no other partition.
 */
export function impliedPartition(cursor: CursorParts | undefined, token: ReadToken | undefined): number | undefined {
  if (cursor?.size !== 1) return token?.partition;
  const [partition] = cursor.keys();
  return partition === 0 && token === undefined ? undefined : partition;
}

/**
 * Checks a request that names no partition.
 * @param how How the caller names a partition.
 * @throws LogError INVALID if the topic has several partitions.
 */
export function expectOnePartition(
  { name, partitions: { length } }: { readonly name: string; readonly partitions: readonly unknown[] },
  how = 'with the parameter "partition"',
): void {
  if (length === 1) return;
  const what = `Topic "${name}" has ${length} partitions, so the request must name one ${how}.`;
  throw new LogError('INVALID', what, { details: { topic: name, partitions: length } });
}

/**
 * Names the level `any` in the error of a read at the default level that has found no leader. Returns other errors
 * unchanged.
 * @param option How the caller asks for that level.
 */
export function withLevelHint<E>(error: E, option: string, start?: StartAt): E | LogError {
  // These starts need a leader at every level.
  if (!LogError.is(error) || error.code !== 'NO_LEADER' || (start !== undefined && isFromTail(start))) return error;
  const hint = `With ${option}, a read needs no leader, but it can miss acknowledged records.`;
  return new LogError(error.code, `${error.message} ${hint}`, { details: error.details, outcome: error.outcome });
}

/** Whether a start counts from the end of the log, which only a confirmed leader knows. */
export function isFromTail({ kind }: StartAt): boolean {
  return kind === 'latest' || kind === 'last';
}
