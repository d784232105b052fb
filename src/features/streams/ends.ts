/** The ends of Durable Streams. */
import { GONE_HEADER, type HeaderTexts, MARKER_HEADER, type StreamEnds } from '../../protocol/index.ts';

/** The marker that hides a Durable Stream from all but its forks. A closed one takes no second marker of that kind. */
export function hidingMarker(isClosed: boolean): HeaderTexts {
  return { [MARKER_HEADER]: isClosed ? 'gone' : 'close', [GONE_HEADER]: 'true' };
}

/**
 * When a Durable Stream is over, in ms since the epoch: it was deleted, or its time has passed. It is in the log until
 * a marker deletes it there.
 */
export function endMsOf({ first = {}, last, writtenAtMs }: Omit<StreamEnds, 'partition'>): number {
  if (first[MARKER_HEADER] !== 'create') return Number.POSITIVE_INFINITY;
  const { 'stream-ttl': ttl, 'stream-expires-at': expiresAt } = first;
  if (last[GONE_HEADER] !== undefined) return Number.NEGATIVE_INFINITY;
  // Each read or append prolongs a time to live.
  const endMs = ttl === undefined ? Date.parse(expiresAt ?? '') : writtenAtMs + Number(ttl) * 1_000;
  // Without a time, or with a text that is none.
  return Number.isNaN(endMs) ? Number.POSITIVE_INFINITY : endMs;
}

export function isOver(ends: Omit<StreamEnds, 'partition'>, nowMs: number): boolean {
  return nowMs >= endMsOf(ends);
}
