/** The limits by which nodes judge and report their replicas. */

/** A follower with this much lag is far behind, so its node reads from other replicas. */
export const FAR_BEHIND_MS = 1_000;
/** A follower with this much lag is out of sync, as with Kafka's default of `replica.lag.time.max.ms`. */
export const OUT_OF_SYNC_MS = 30_000;
/** The longest list of partitions or replicas in a result. All followers of a topic with five replicas fit. */
export const REPLICA_ROWS_MAX = 1_024;
