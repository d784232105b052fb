/** Balancing, as the results of operations describe it. */

export interface NodeLoad {
  readonly replicas: number;
  /** The partitions that the node is to lead. Those of a drained node count for their next replica. */
  readonly leaders: number;
  readonly bytes: number;
}

/** What a run would do after the moves that are under way. */
export interface BalancePlan {
  readonly moves: number;
  readonly leaderChanges: number;
  /** The bytes to copy, and an estimate of the time that this takes at the rate limit. */
  readonly bytes: number;
  readonly seconds: number;
  readonly nodes: readonly { readonly node: string; readonly before: NodeLoad; readonly after: NodeLoad }[];
}

export interface ReplicaMove {
  /** The source node. Absent if a replica is added. */
  readonly from?: string | undefined;
  /** The target node. Absent if a replica is removed, or a canceled move is rolled back. */
  readonly to?: string | undefined;
}

/** A number is absent when the node that knows it did not answer. */
export interface MovingReplica extends ReplicaMove {
  readonly topic: string;
  readonly partition: number;
  readonly bytes?: number | undefined;
  readonly copiedBytes?: number | undefined;
  /** How long the move has not advanced. */
  readonly stalledMs?: number | undefined;
}

/** The sizes are absent when the node did not answer. */
export interface NodeBalance {
  readonly node: string;
  readonly zone?: string | undefined;
  readonly machine?: string | undefined;
  /** Includes the replicas that are being copied to the node. */
  readonly replicas: number;
  /** The partitions whose preferred leader the node is. */
  readonly leaders: number;
  readonly bytes?: number | undefined;
  readonly diskFreeBytes?: number | undefined;
  readonly diskTotalBytes?: number | undefined;
  /** What the node has yet to receive. See BalanceStatus. */
  readonly movesLeft?: number | undefined;
  readonly bytesLeft?: number | undefined;
}

export interface BalanceStatus {
  /** True during a balancing run. */
  readonly isRunning: boolean;
  /** No replica is moving or waiting to move, for a run or for any other reason. */
  readonly isDone: boolean;
  /** The rate limit of each sending node. */
  readonly bytesPerSecond?: number | undefined;
  /** Includes the moves under way. Absent: unknown, because there is no complete plan at the moment. */
  readonly movesLeft?: number | undefined;
  readonly bytesLeft?: number | undefined;
  /** Why moves cannot begin, as a sentence. */
  readonly waitsFor?: string | undefined;
  /** Up to 1,000 of the moves under way. */
  readonly moves: readonly MovingReplica[];
  readonly nodes: readonly NodeBalance[];
}
