/** The rule by which clients and nodes tell that a reader of a compacted topic may have missed a deletion. */

/** What a replica reports of the tombstones that it no longer has. Both fields are absent if there are none. */
export interface RemovedTombstones {
  /** They all had offsets below this one. */
  readonly removedBefore?: number | undefined;
  /** A reader that began less than this long ago has seen none of the values that they deleted. */
  readonly removedAgoMs?: number | undefined;
}

/**
 * @param position The next offset of the reader.
 * @param beganAgoMs The time since the reader began without any state. Undefined if that is unknown.
 */
export function mayMissDeletions(
  { removedBefore = 0, removedAgoMs = 0 }: RemovedTombstones,
  position: number,
  beganAgoMs: number | undefined,
): boolean {
  return position < removedBefore && (beganAgoMs === undefined || beganAgoMs > removedAgoMs);
}

/** @param position The next offset of the reader. */
export function describeMissedDeletions(
  topic: string,
  partition: number,
  position: number,
  { removedBefore }: RemovedTombstones,
): string {
  return (
    `A reader of topic "${topic}" may have missed deletions, because compaction has removed tombstones of partition ` +
    `${partition} between the offsets ${position} and ${removedBefore}. Rebuild its state from the start of the topic.`
  );
}
