/**
 * A hold suspends the retention of a topic while a backup reads it. It is a lease, so it ends by itself if the backup
 * dies. Size limits, explicit trims, compaction and erasing ignore it.
 */
import type { CatalogTopic } from './types.ts';

export const RETENTION_HOLD_MS_MAX = 3_600_000;
export const RETENTION_HOLDS_MAX = 16;

/** Takes or renews a hold. A lease of 0 releases it. */
export interface HoldCommand {
  readonly kind: 'hold-retention';
  readonly topicId: number;
  readonly holder: number;
  readonly leaseMs: number;
}

export function isWellFormedHoldCommand({ topicId, holder, leaseMs }: Record<string, unknown>): boolean {
  return [topicId, holder, leaseMs].every(Number.isSafeInteger);
}

/** @param atMs The append time of the command. */
export function applyHold(
  topic: CatalogTopic,
  { holder, leaseMs }: HoldCommand,
  atMs: number,
): CatalogTopic | 'too-many' {
  const holds = (topic.holds ?? []).filter((hold) => hold.holder !== holder && isInForce(hold.untilMs, atMs));
  if (leaseMs > 0) holds.push({ holder, untilMs: atMs + leaseMs });
  return holds.length > RETENTION_HOLDS_MAX ? 'too-many' : { ...topic, holds: holds.length > 0 ? holds : undefined };
}

export function isRetentionHeld({ holds }: CatalogTopic, nowMs: number): boolean {
  return holds?.some(({ untilMs }) => isInForce(untilMs, nowMs)) === true;
}

/** A hold that was stamped by a clock far in the future must not suspend retention until then. */
function isInForce(untilMs: number, nowMs: number): boolean {
  return nowMs < untilMs && untilMs <= nowMs + 2 * RETENTION_HOLD_MS_MAX;
}
