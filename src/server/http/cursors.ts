/** The parameter `from`, and the cursors in responses and event ids. */
import type { ReadStamp } from '../../api/index.ts';
import {
  type CursorParts,
  cursorIn,
  type Fields,
  formatCursor,
  LogError,
  parseCursor,
  seenIn,
} from '../../protocol/index.ts';

/**
 * The cursor at which a request starts, if any. A Last-Event-ID takes precedence, because browsers repeat the query.
 * @param others The other parameters that name a start. @throws LogError INVALID
 */
export function cursorOf(query: Fields, others: readonly string[], lastEventId = ''): CursorParts | undefined {
  const { from } = query;
  const other = from !== undefined && others.find((name) => query[name] !== undefined);
  if (other) throw new LogError('INVALID', `from and ${other} exclude each other`);
  const given = from === undefined ? undefined : cursorIn(String(from));
  return lastEventId === '' ? given : parseCursor(lastEventId);
}

export interface Reached {
  readonly partition: number;
  readonly offset: number;
  readonly stamp: ReadStamp;
  readonly beganAtMs?: number | undefined;
  readonly streamHash?: number | undefined;
}

/** The cursor after a response. It keeps the other partitions of the request's cursor. */
export function cursorAfter(from: CursorParts | undefined, reached: readonly Reached[]): string {
  const parts = new Map(from);
  for (const { partition, offset, stamp, beganAtMs, streamHash } of reached) {
    const seen = seenIn(stamp);
    if (seen !== undefined) parts.set(partition, { offset, seen, beganAtMs, streamHash });
  }
  return formatCursor(parts);
}
