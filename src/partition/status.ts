/** The whole status of a partition, for status pages, readiness and tests. */
import type { Damage, Log, LogIndex, Offset } from '../../storage/index.ts';
import type { Raft, RaftStatus } from '../raft/index.ts';
import type { Reads } from './reads.ts';
import type { Rejoining } from './repair/rejoining.ts';

export interface PartitionStatus extends RaftStatus {
  readonly earliest: Offset;
  /** High watermark. */
  readonly tail: Offset;
  readonly commit: LogIndex;
  readonly appliedIndex: LogIndex;
  readonly lastIndex: LogIndex;
  /** There is a leader, and this replica has applied an entry of its term: it knows everything committed before. */
  readonly hasCaughtUp: boolean;
  /** Plain size of the segments, the size of a new replica, and the size on disk. */
  readonly bytes: number;
  readonly unpackedBytes: number;
  readonly diskBytes: number;
  readonly damage: readonly Damage[];
  /** Why this replica cannot vote or acknowledge until it has rejoined; undefined: it can. */
  readonly rejoining: string | undefined;
}

export function statusOf(parts: {
  readonly raft: Raft;
  readonly reads: Reads;
  readonly log: Log;
  readonly rejoining: Rejoining;
}): PartitionStatus {
  const { role, term, leader, commit } = parts.raft;
  const { earliest, tail, appliedIndex } = parts.reads;
  const { lastIndex, bytes, unpackedBytes, diskBytes, damage } = parts.log;
  const hasCaughtUp = leader !== undefined && parts.log.termAt(appliedIndex) === term;
  const rejoining = parts.rejoining.reason;
  return {
    role,
    term,
    leader,
    commit,
    earliest,
    tail,
    appliedIndex,
    lastIndex,
    hasCaughtUp,
    bytes,
    unpackedBytes,
    diskBytes,
    damage,
    rejoining,
  };
}
