/** Chooses what leaves a nearly full disk early: the oldest listed segments, and then the largest active ones. */
import type { Partition } from '../../partition/index.ts';

type SegmentInfo = ReturnType<Partition['segments']>[number];

/** A replica of an unpaused topic that has a local limit. */
export interface ReliefReplica {
  /** The segments with readable records, oldest first. */
  readonly segments: readonly SegmentInfo[];
  /** The records below this offset are in listed objects. */
  readonly listedTo: number;
  /** The listed records below this offset may leave now. */
  readonly evictableTo: number;
  /** The active segment has records, and the bound on small objects allows its seal. */
  readonly maySeal: boolean;
  readonly isLeader: boolean;
  /** The last eviction has freed nothing. */
  readonly isStuck: boolean;
}

export interface Relief<Replica> {
  /** The offset below which each replica evicts. */
  readonly due: ReadonlyMap<Replica, number>;
  readonly sealed: readonly Replica[];
}

/** @param bytes The space to free. */
export function planRelief<Replica extends ReliefReplica>(
  replicas: readonly Replica[],
  bytes: number,
): Relief<Replica> {
  let missingBytes = bytes;
  const due = new Map<Replica, number>();
  const listed = replicas.flatMap((replica) => {
    const segments = replica.segments.filter(
      ({ isSealed, nextOffset }) => isSealed && nextOffset <= replica.evictableTo,
    );
    return (replica.isStuck ? segments.slice(0, 1) : segments).map((segment) => ({ replica, segment }));
  });
  for (const { replica, segment } of listed.sort((a, b) => a.segment.lastAppendTimeMs - b.segment.lastAppendTimeMs)) {
    if (missingBytes <= 0) break;
    due.set(replica, segment.nextOffset);
    // A stuck replica keeps trying, and the others free the space in the meantime.
    if (!replica.isStuck) missingBytes -= diskBytesOf([segment]);
  }
  // A follower cannot count on an upload, because its leader may not have sealed the same records.
  for (const replica of replicas) if (replica.isLeader) missingBytes -= diskBytesOf(unlistedOf(replica));
  const active = replicas
    .filter((replica) => replica.maySeal && unlistedOf(replica).length === 0)
    .map((replica) => ({ replica, bytes: diskBytesOf(replica.segments.filter(({ isSealed }) => !isSealed)) }));
  const sealed: Replica[] = [];
  for (const { replica, bytes } of active.sort((a, b) => b.bytes - a.bytes)) {
    if (missingBytes <= 0) break;
    sealed.push(replica);
    missingBytes -= bytes;
  }
  return { due, sealed };
}

/** The sealed segments that wait for an upload. */
function unlistedOf({ segments, listedTo }: ReliefReplica): readonly SegmentInfo[] {
  return segments.filter(({ isSealed, nextOffset }) => isSealed && nextOffset > listedTo);
}

export function diskBytesOf(segments: readonly SegmentInfo[]): number {
  return segments.reduce((sum, { bytes, savedBytes, packedBytes = bytes - savedBytes }) => sum + packedBytes, 0);
}
