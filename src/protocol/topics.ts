/** Topics and the cluster, as requests and results have them. */
import type { ReplicaMove } from './balance.ts';
import type { NodeInfo } from './messages.ts';
import type { Timeline } from './timelines.ts';

/** undefined: no bound. */
export interface Retention {
  readonly maxBytes: number | undefined;
  readonly maxAgeMs: number | undefined;
  readonly maxRecords: number | undefined;
  /** Streams without a new record for so long are deleted. */
  readonly streamIdleMs?: number | undefined;
  /** True: records go once every work queue of the topic has settled them. */
  readonly settled?: boolean | undefined;
}

/** The policy of a topic that keeps the latest record of each key. */
export interface Compaction {
  /** How long a tombstone stays after it was appended, at least: >= 1. */
  readonly tombstoneRetentionMs: number;
}

export interface PartitionInfo {
  readonly partition: number;
  readonly leader: string | undefined;
  readonly term: number;
  readonly replicas: readonly string[];
  /** Absent: no replica is moving. */
  readonly move?: ReplicaMove;
  readonly earliest: number;
  readonly tail: number;
  readonly state: 'ok' | 'damaged' | 'unknown';
  /** The topic was switched to streams: records before this one close or delete none. Absent: all may. */
  readonly streamsFrom?: number;
  /** Size of the leader's replica before packing, as retention counts it. Only describeTopic() reports it. */
  readonly storedBytes?: number;
  /** Size of that replica on disk. Both are absent when no leader answered, or one before 0.4.0. */
  readonly diskBytes?: number;
}

/** A partition that did not answer, for a caller that asks for the answer of the others (`partial`). */
export interface MissingPartition {
  readonly partition: number;
  readonly reason: string;
}

/** The topic is a copy of one in another cluster: until it is promoted, its mirror alone appends to it. */
export interface MirrorMark {
  /** The address of the other cluster, for people. */
  readonly source: string;
  /** The id of the other cluster. */
  readonly clusterId: string;
  /** The id that the topic has there: another one of the same name is not copied into this one. */
  readonly topicId: number;
  /** Of the lock that the mirror holds. Appends of an earlier holder are refused. */
  readonly epoch: number;
  /** It was a copy until then. */
  readonly isPromoted?: true | undefined;
}

export interface TopicInfo {
  readonly name: string;
  readonly id: number;
  readonly partitions: readonly PartitionInfo[];
  readonly retention: Retention;
  /** Absent: every record stays until retention lets it go. */
  readonly compaction?: Compaction | undefined;
  /** The records of one key are a stream. */
  readonly streams?: true | undefined;
  /** Absent: it is no copy. */
  readonly mirror?: MirrorMark | undefined;
  /** Its history, oldest first, if it was copied or restored. Job ids come from it. */
  readonly timelines?: readonly Timeline[] | undefined;
  /** A promotion has begun and not ended. Nobody can write until it is repeated. */
  readonly isPromoting?: true | undefined;
}

export interface MemberInfo extends NodeInfo {
  /** Both are known from feature level 10 on. */
  readonly zone?: string | undefined;
  readonly machine?: string | undefined;
  /** The node is drained, and its replicas move away too. */
  readonly isEmptied?: true | undefined;
}

export interface ClusterInfo {
  /** undefined until the cluster is formed. */
  readonly clusterId: string | undefined;
  readonly nodeId: string;
  readonly nodes: readonly MemberInfo[];
  readonly catalogLeader: string | undefined;
  /** In force; undefined: a node of the first release answered. */
  readonly featureLevel?: number | undefined;
}
