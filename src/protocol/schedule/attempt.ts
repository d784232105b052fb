/** How a run is attempted, whether by a process of an application or by the cluster. */
import { partitionOfKey } from '../key-partition.ts';
import type { Target } from './state.ts';

/** The delay after a failed attempt doubles between these bounds. */
export const RETRY_MS_MIN = 1_000;
export const RETRY_MS_MAX = 60_000;
export const FAILURE_CHARS_MAX = 500;

/** @param key The routing key of the record, or else the name of the schedule. */
export function newTarget(
  { dueMs, clusterId }: Pick<Target, 'dueMs' | 'clusterId'>,
  topic: { readonly name: string; readonly id: number; readonly partitions: readonly unknown[] },
  key: string | Uint8Array,
): Target {
  const bytes = typeof key === 'string' ? new TextEncoder().encode(key) : key;
  const partition = partitionOfKey(bytes, topic.partitions.length);
  return { dueMs, clusterId, topic: topic.name, topicId: topic.id, partition };
}

/** The producer epoch of a run's record. Two runs are never due in the same second, so each has an epoch of its own. */
export function epochOf({ dueMs }: Target): number {
  return Math.floor(dueMs / 1_000);
}
