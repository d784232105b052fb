/**
 * A topic's id is the index of the catalog entry that created it. From feature level 12, a number derived from the
 * cluster's id is added. Read tokens, event ids and job ids contain the topic id, so other clusters refuse them.
 */
import { crc32cPortable } from './crc32c.ts';

/** Such ids have nine digits. They fit a signed 32-bit integer, and stay below the random numbers of timelines. */
const TOPIC_ID_BASE_MIN = 100_000_000;
const BASES = 800_000_000;

/** Replicas apply entries with this number, so it must never change. */
export function topicIdBaseOf(clusterId: string): number {
  return TOPIC_ID_BASE_MIN + (clusterHashOf(clusterId) % BASES);
}

/** Whether the number is the id of a topic that was created at feature level 12 or above. */
export function isDistinctTopicId(number: number): boolean {
  return number >= TOPIC_ID_BASE_MIN && number < 2 ** 31;
}

export function clusterHashOf(clusterId: string): number {
  return crc32cPortable(new TextEncoder().encode(clusterId));
}
