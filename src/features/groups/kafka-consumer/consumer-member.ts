/**
 * A member of Kafka's consumer protocol (KIP-848), to which the coordinator assigns partitions. It is stored as a
 * logdrive consumer. Its epoch is the log index of the last change to its partitions, shortened to 31 bits, and its
 * start time is the last log index before its join.
 */
import type { Group, GroupConsumer } from '../machine/index.ts';

/** The prefix of a member's stored id. No id of a logdrive consumer has a colon. */
export const ASSIGNED_PREFIX = 'kafka-consumer:';
/** Kafka's names for the assignors. */
export const ASSIGNORS = { default: 'uniform', range: 'range' } as const;
/** The epochs with which a member joins, and leaves until its instance returns. With -1, it leaves for good. */
export const EPOCHS: Readonly<Record<'join' | 'pause', number>> = { join: 0, pause: -2 };
const EPOCH_MAX = 2 ** 31 - 1;

export function isAssignedId(storedId: string): boolean {
  return storedId.startsWith(ASSIGNED_PREFIX);
}

/** Whether a group has such members. It then has no other consumers. */
export function isAssigned(group: Group | undefined): group is Group {
  const [first = ''] = group?.consumers.keys() ?? [];
  return isAssignedId(first);
}

/** A member that asks for `range` gives wrong results without it, so one such member decides for its group. */
export function assignorOf({ consumers }: Group): string {
  for (const { assignor } of consumers.values()) if (assignor !== undefined) return assignor;
  return ASSIGNORS.default;
}

export function epochOf(index: number): number {
  return (index % EPOCH_MAX) + 1;
}

/** Returns the log index that a member's epoch stands for, or undefined if it has not had that epoch since its join. */
export function indexOf(epoch: number, { changed, startedAtMs }: GroupConsumer): number | undefined {
  const index = changed - ((epochOf(changed) - epoch + EPOCH_MAX) % EPOCH_MAX);
  return epoch > EPOCHS.join && index > startedAtMs ? index : undefined;
}
