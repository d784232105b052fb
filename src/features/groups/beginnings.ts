/**
 * When a group began to read each partition without any state, which tells a new group from one that has missed
 * deletions. Only the coordinator's memory has these times. Another coordinator does not know them, which can cause a
 * needless warning, but never suppresses one.
 */
import type { Group, GroupPartition, PartitionKey } from './machine/index.ts';

interface Beginning {
  readonly grant: number;
  readonly atMs: number;
}

/** By partition. The key is the group's table of rows for one topic, so the times end with those rows. */
const BEGINNINGS = new WeakMap<object, Map<number, Beginning>>();

/** The coordinator calls this whenever a response names a partition to its owner. */
export function noteBeginning(
  group: Group,
  { topicId, partition, grant, position }: GroupPartition,
  atMs: number,
): void {
  if ((position?.next ?? 0) > 0) return;
  const rows = group.topics.get(topicId)!;
  const known = BEGINNINGS.get(rows) ?? new Map<number, Beginning>();
  // The consumer that saved the position 0 may have kept what it read afterward.
  if (known.get(partition)?.grant !== grant) known.set(partition, { grant, atMs: position?.savedAtMs ?? atMs });
  BEGINNINGS.set(rows, known);
}

/** Returns undefined if the beginning is unknown. */
export function beganAgoMs(group: Group, { topicId, partition }: PartitionKey, nowMs: number): number | undefined {
  const rows = group.topics.get(topicId);
  const beginning = rows && BEGINNINGS.get(rows)?.get(partition);
  return beginning && Math.max(0, Math.ceil(nowMs - beginning.atMs));
}
