/** Describes replicas and their lag in the same words for the command line, the console and the log. */
import type { NodeLag, PartitionName, ReplicaLagList } from '../protocol/index.ts';
import { countOf, formatAge } from './format.ts';
import { FAR_BEHIND_MS } from './replica-limits.ts';

/** Returns `partition 3 of orders`, or `the catalog`. */
export function describePartition({ topic, partition }: PartitionName): string {
  return topic === undefined ? 'the catalog' : `partition ${partition} of ${topic}`;
}

/** Returns `4,000 records (37s)`, `none` or `unknown`. */
export function describeLag({ records, lagMs, isLowerBound }: Omit<NodeLag, 'node'>): string {
  if (records === 0 && lagMs < FAR_BEHIND_MS) return isLowerBound ? 'unknown' : 'none';
  return `${isLowerBound ? 'at least ' : ''}${countOf(records, 'record')} (${formatAge(lagMs)})`;
}

/** Picks one partition from the lag of its topic, and returns a text such as `n3: 4,000 records (37s)`. */
export function describeFollowers({ followers, unmeasured }: ReplicaLagList, partition: number): string {
  if (unmeasured.some((name) => name.partition === partition)) return 'unknown';
  const lags = followers.filter((lag) => lag.partition === partition && describeLag(lag) !== 'none');
  return lags.map((lag) => `${lag.node}: ${describeLag(lag)}`).join(', ') || 'none';
}
