/** Logs that Kafka groups have lost their offsets, because Kafka's protocol cannot tell their consumers. */
import type { Logger } from '../../base/env.ts';
import { type Group, rowsOf } from './machine/index.ts';

const EXPIRED = 'Kafka groups expired with their offsets, so a consumer that returns can skip or repeat records';

/** @param defaultMs The expiry of a group that a Kafka client creates. */
export function warnOfExpiry(logger: Logger, groups: readonly Group[], defaultMs: number): void {
  const consumerGroups = groups.filter((group) => hasKafkaOffsets(group, defaultMs)).map(({ name }) => name);
  if (consumerGroups.length === 0) return;
  const advice = 'Reset the offsets of a group that you still need, and raise kafka.groupExpiryMs.';
  logger.warn({ consumerGroups, advice }, EXPIRED);
}

/** The owner of a logdrive group has asked for its expiry. Only classic groups have positions without any grant. */
function hasKafkaOffsets(group: Group, defaultMs: number): boolean {
  const rows = rowsOf(group);
  if (rows.every(({ position }) => position === undefined)) return false;
  return group.expiry?.afterMs === defaultMs || rows.every(({ grant }) => grant === 0);
}
