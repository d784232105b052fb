/** Describes replicas and their lag in the same words for the command line, the console and the log. */
import type { NodeLag, PartitionName, ReplicaLagList, StopCheck } from '../protocol/index.ts';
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

/** Describes whether nodes can be stopped. `risks` names at most `risksMax` partitions, and counts the others. */
export function describeStopCheck(
  { canStop, atRisk, atRiskCount, singleReplicaTopics }: StopCheck,
  nodes: readonly string[],
  risksMax: number,
): { readonly verdict: string; readonly risks: readonly string[]; readonly notes: readonly string[] } {
  const names = nodes.join(', ');
  const verdict = canStop
    ? `Yes: every replicated partition keeps an up-to-date majority without ${names}.`
    : `No: ${countOf(atRiskCount, 'partition')} would lack an up-to-date majority without ${names}.`;
  const risks = atRisk.slice(0, risksMax).map((risk) => `${describePartition(risk)}: ${risk.reason}`);
  if (atRiskCount > risksMax) risks.push(`and ${countOf(atRiskCount - risksMax, 'other partition')}`);
  const notes: string[] = [];
  if (atRisk.some(({ isLasting }) => isLasting)) {
    notes.push(
      'Waiting does not help. Repair a stopped partition. If too few replicas would remain, add replicas with ' +
        '`logdrive topic replicas`, add nodes, or stop fewer nodes.',
    );
  }
  if (singleReplicaTopics.length > 0) {
    notes.push(`These topics have one replica, and are unavailable meanwhile: ${singleReplicaTopics.join(', ')}`);
  }
  return { verdict, risks, notes };
}
