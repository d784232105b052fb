/**
 * Two replicas survive a failure in Kafka, but a Raft group needs three for that. So a topic with the factor 2 gets
 * three replicas, of which Kafka's clients see two. logdrive chooses the nodes, whatever an assignment names.
 */
import type { BrokerApi } from '../../../api/index.ts';
import type { MemberInfo, TopicInfo } from '../../../protocol/index.ts';
import type { Call } from '../call.ts';
import { Refusal } from '../wire/errors.ts';

export function isMember({ state }: MemberInfo): boolean {
  return state === 'member' || state === 'drained';
}

export function defaultFactor(api: BrokerApi): number {
  return Math.min(3, api.cluster().nodes.filter(isMember).length);
}

export function replicasFor(api: BrokerApi, factor: number): number {
  const nodes = api.cluster().nodes.filter(isMember).length;
  if (factor < 1 || factor > nodes) {
    throw new Refusal('INVALID_REPLICATION_FACTOR', `A partition has 1 to ${nodes} replicas in this cluster.`);
  }
  return factor === 2 && nodes >= 3 ? 3 : factor;
}

export function hasHiddenReplica({ kafka }: TopicInfo, replicas: readonly string[]): boolean {
  return kafka?.replicationFactor === 2 && replicas.length === 3;
}

export function factorOf(topic: TopicInfo): number {
  const { replicas } = topic.partitions[0]!;
  return replicas.length - Number(hasHiddenReplica(topic, replicas));
}

/** Hides a follower, and preferably one that is in sync, so that alerts still fire. */
export function shownReplicas(
  topic: TopicInfo,
  partition: number,
  isInSync: (node: string) => boolean,
): readonly string[] {
  const { leader, replicas } = topic.partitions[partition]!;
  if (!hasHiddenReplica(topic, replicas)) return replicas;
  const followers = replicas.filter((node) => node !== leader);
  const hidden = followers.findLast(isInSync) ?? followers.at(-1);
  return replicas.filter((node) => node !== hidden);
}

export function expectBrokers({ api, port }: Call, ids: readonly number[]): void {
  const members = api.cluster().nodes.filter(isMember);
  const known = members.map(({ id }) => port.brokerIdOf(id));
  const unknown = ids.find((id) => !known.includes(id));
  if (unknown !== undefined) throw new Refusal('INVALID_REPLICA_ASSIGNMENT', `There is no broker ${unknown}.`);
}
