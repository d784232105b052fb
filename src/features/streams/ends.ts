/** When Durable Streams expire. */
import { type CatalogTopic, mirrorOf } from '../../machines/index.ts';
import { GONE_HEADER, type HeaderTexts, MARKER_HEADER } from '../../protocol/index.ts';
import type { Ends } from './calls.ts';

/** The marker that hides a Durable Stream from all but its forks. A closed stream accepts no second `close`. */
export function hidingMarker(isClosed: boolean): HeaderTexts {
  return { [MARKER_HEADER]: isClosed ? 'gone' : 'close', [GONE_HEADER]: 'true' };
}

/**
 * Returns when a Durable Stream expires, in ms since the epoch; a hidden one has expired already. It stays in the log
 * until a marker deletes it.
 */
export function endMsOf({ first = {}, last, writtenAtMs }: Ends): number {
  if (first[MARKER_HEADER] !== 'create') return Number.POSITIVE_INFINITY;
  const { 'stream-ttl': ttl, 'stream-expires-at': expiresAt } = first;
  if (last[GONE_HEADER] !== undefined) return Number.NEGATIVE_INFINITY;
  // Each read or append extends a time to live.
  const endMs = ttl === undefined ? Date.parse(expiresAt ?? '') : writtenAtMs + Number(ttl) * 1_000;
  // NaN means that the stream has no expiry, or an invalid one.
  return Number.isNaN(endMs) ? Number.POSITIVE_INFINITY : endMs;
}

/**
 * Nothing can renew a TTL while its topic refuses writes. So a demotion suspends it, and it starts over when the topic
 * is reinstated or promoted. A copy gets its renewals from its source.
 */
export function withRenewal<Given extends Ends>(ends: Given, topic: CatalogTopic, nowMs: number): Given {
  const isSuspended = topic.demotion !== undefined && mirrorOf(topic) === undefined;
  return { ...ends, writtenAtMs: Math.max(ends.writtenAtMs, isSuspended ? nowMs : (topic.writableAtMs ?? 0)) };
}

/** @param nowMs The time of the stream's leader, which has stamped its records. */
export function isOver(ends: Ends, nowMs: number): boolean {
  return nowMs >= endMsOf(ends);
}
