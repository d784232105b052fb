/** The lag of followers, and whether nodes can be stopped. */

/** How far a node is behind the leaders of its partitions. */
export interface NodeLag {
  readonly node: string;
  /** The committed records that the node has not stored. */
  readonly records: number;
  /** The age of the oldest committed entry that the node has not stored. */
  readonly lagMs: number;
  /** The node may lack more, because a leader has had no answer from it, or could not be asked. */
  readonly isLowerBound: boolean;
}

/** Names a partition. Both fields are absent for the catalog. */
export interface PartitionName {
  readonly topic?: string | undefined;
  readonly partition?: number | undefined;
}

/** The lag of one replica. */
export interface ReplicaLag extends PartitionName, NodeLag {}

export interface ReplicaLagList {
  /** One row for each member, with the sum of its records and the highest of its times. */
  readonly nodes: readonly NodeLag[];
  /** The followers that lack committed entries, with the highest `lagMs` first; at most 1,024. */
  readonly followers: readonly ReplicaLag[];
  /** The partitions whose lag is unknown, because no leader answered; at most 1,024. */
  readonly unmeasured: readonly PartitionName[];
}

/** A partition that would lack a majority of sound replicas. */
export interface PartitionAtRisk extends PartitionName {
  /** Says which replicas do not count, and why. */
  readonly reason: string;
  /** Waiting cannot help, because the partition has too few replicas on other nodes, or is stopped by damage. */
  readonly isLasting: boolean;
}

export interface StopCheck {
  /** Without the nodes, every partition keeps a majority that is up to date and has a full vote. */
  readonly canStop: boolean;
  /** The partitions that do not, with the lasting ones first; at most 1,024. */
  readonly atRisk: readonly PartitionAtRisk[];
  readonly atRiskCount: number;
  /** The topics with a partition whose only replica is on one of the nodes. They do not affect `canStop`. */
  readonly singleReplicaTopics: readonly string[];
}
