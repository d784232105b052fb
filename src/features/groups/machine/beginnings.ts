/**
 * When a group began to read each partition without any state, which tells a new group from one that has missed
 * deletions. Every replica notes these times as it applies the log, so they outlast a change of coordinator. A snapshot
 * does not have them, which can make a consumer fail needlessly, but never hides a missed deletion.
 */
import type { Group, GroupPartition, PartitionKey } from './types.ts';

interface Beginning {
  readonly grant: number;
  readonly atMs: number;
}

/** By partition. The key is the group's table of rows for one topic, so the times end with those rows. */
const BEGINNINGS = new WeakMap<object, Map<number, Beginning>>();

/** Called when a partition has got an owner, and again for each response, in case that was before the snapshot. */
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
