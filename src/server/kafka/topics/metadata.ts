/**
 * Tells clients which nodes there are, and which of them lead. Leader epochs are always -1: clients discard metadata
 * with a lower epoch, and the terms of a topic, its mirror and its restored copy are unrelated.
 */
import type { BrokerApi, KeepsUp } from '../../../api/index.ts';
import { mapBounded } from '../../../base/map-bounded.ts';
import { type ClusterInfo, LogError, type TopicInfo } from '../../../protocol/index.ts';
import { isClosedForRestore } from '../../../protocol/restores.ts';
import { checked, distinct, type Handlers } from '../call.ts';
import type { KafkaBroker, KafkaPort } from '../ports.ts';
import { NO_UUID } from '../wire/codec.ts';
import { attempt, type ErrorMapping, Refusal, statusOf, TOPIC_ERRORS } from '../wire/errors.ts';
import { topicIdOf, uuidOf } from '../wire/ids.ts';
import { findOrCreate } from './create-topic.ts';
import { expectTopic, findTopic, validName } from './find-topic.ts';
import { isMember, shownReplicas } from './replication-factor.ts';

export const CUT_OFF = 'This node does not reach a majority, so the client has to use another one.';

/** From this version, null asks for all topics, and an empty list asks for none (KIP-4). */
const NULL_TOPICS_VERSION = 1;
const METADATA_ERRORS: ErrorMapping = { ...TOPIC_ERRORS, retriable: 'LEADER_NOT_AVAILABLE' };
const NO_LEADER = statusOf('LEADER_NOT_AVAILABLE');
const BROKER_ENDPOINTS = 1;

interface KafkaCluster {
  readonly clusterId: string;
  readonly controllerId: number;
  /** The broker of each node that is up and has one, by the name of the node. */
  readonly byNode: ReadonlyMap<string, KafkaBroker>;
}

export function isCutOff({ catalogLeader, nodes }: ClusterInfo): boolean {
  const members = nodes.filter(isMember);
  return catalogLeader === undefined && 2 * members.filter(({ isUp }) => isUp).length <= members.length;
}

/** @throws LogError on a node that is cut off. A client would forget the other nodes, so it must ask one of them. */
export function clusterOf(api: BrokerApi, port: KafkaPort): KafkaCluster {
  const cluster = api.cluster();
  if (isCutOff(cluster)) throw new LogError('NO_LEADER', CUT_OFF);
  const { clusterId = '', catalogLeader, nodes } = cluster;
  const byNode = new Map<string, KafkaBroker>();
  const relayed = api.relayedNodes();
  for (const node of nodes) {
    const live = node.isUp ? node : relayed.find(({ id }) => id === node.id);
    const broker = live && port.brokerFor({ id: node.id, kafkaAddress: live.kafkaAddress, zone: node.zone });
    if (broker !== undefined) byNode.set(node.id, broker);
  }
  // Any node can change topics. Admin clients hang unless the controller is among the brokers.
  const controllerId = byNode.get(catalogLeader ?? '')?.nodeId ?? port.brokerIdOf(api.nodeId);
  return { clusterId, controllerId, byNode };
}

export const METADATA_HANDLERS: Handlers<'Metadata' | 'DescribeCluster'> = checked({
  async Metadata({ topics: wanted, allowAutoTopicCreation }, call) {
    const { api, version, port } = call;
    const { byNode, ...ids } = clusterOf(api, port);
    const keepsUp = api.keepingUp();
    const brokers = [...new Set(byNode.values())];
    if (wanted === null || (version < NULL_TOPICS_VERSION && wanted.length === 0)) {
      const { topics: listed } = await api.run('listTopics', {});
      // That list lacks the leaders to which this node has no link.
      const topics =
        api.relayedNodes().length === 0 ? listed : await mapBounded(listed, ({ id }) => findTopic(api, { id }));
      return { ...ids, brokers, topics: topics.map((topic) => metadataOf(topic, byNode, keepsUp, port)) };
    }
    const unique = distinct(wanted, ({ name, topicId }) => name || topicId);
    const topics = await mapBounded(unique, async ({ name, topicId }) => {
      const result = await attempt(METADATA_ERRORS, async () => {
        const ref = !name && topicId !== NO_UUID ? { id: topicIdOf(topicId) } : { name: validName(name ?? '') };
        const topic = await (name && allowAutoTopicCreation ? findOrCreate(name, call) : expectTopic(api, ref));
        if (topic === undefined) throw new Refusal('UNKNOWN_TOPIC_OR_PARTITION');
        return metadataOf(topic, byNode, keepsUp, port);
      });
      return { name, topicId, ...result };
    });
    return { ...ids, brokers, topics };
  },

  DescribeCluster({ endpointType }, { api, port }) {
    if (endpointType !== BROKER_ENDPOINTS) return statusOf('INVALID_REQUEST', 'logdrive has no controller endpoints.');
    const { byNode, ...ids } = clusterOf(api, port);
    return {
      ...ids,
      brokers: Array.from(new Set(byNode.values()), ({ nodeId, ...address }) => ({ ...address, brokerId: nodeId })),
    };
  },
});

/** The shared broker is listed once for each replica, so that tools count the replicas correctly. */
function metadataOf(topic: TopicInfo, byNode: KafkaCluster['byNode'], keepsUp: KeepsUp, port: KafkaPort) {
  const { brokerIdOf } = port;
  const standIn = port.brokerFor(undefined);
  const brokerOf = (node: string): KafkaBroker | undefined => byNode.get(node) ?? standIn;
  const identity = { name: topic.name, topicId: uuidOf(topic.id) };
  if (isClosedForRestore(topic)) return { ...identity, ...NO_LEADER };
  const partitions = topic.partitions.map(({ partition, leader = '' }) => {
    // A leader is in sync by definition.
    const isInSync = (node: string): boolean =>
      byNode.has(node) && (node === leader || keepsUp(topic.id, partition, node));
    const replicas = shownReplicas(topic, partition, isInSync);
    return {
      ...(brokerOf(leader) === undefined && NO_LEADER),
      partitionIndex: partition,
      leaderId: brokerOf(leader)?.nodeId ?? -1,
      replicaNodes: replicas.map(brokerIdOf),
      isrNodes: replicas.filter(isInSync).map(brokerIdOf),
      offlineReplicas: replicas.filter((node) => brokerOf(node) === undefined).map(brokerIdOf),
    };
  });
  return { ...identity, partitions };
}
