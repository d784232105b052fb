/**
 * Replication factors and reassignments. logdrive places the replicas, so only the size of an assignment counts.
 * Terraform changes a factor by deleting the topic unless a node offers both reassignment APIs.
 */
import { mapBounded } from '../../../base/map-bounded.ts';
import type { PartitionInfo } from '../../../protocol/index.ts';
import { type Call, checked, type Handlers } from '../call.ts';
import type { KafkaPort } from '../ports.ts';
import { attempt, type ErrorMapping, Refusal, TOPIC_ERRORS } from '../wire/errors.ts';
import type { Requests } from '../wire/messages.ts';
import { expectRight, expectTopic } from './find-topic.ts';
import { isMember } from './metadata.ts';

type Reassignment = Requests['AlterPartitionReassignments']['topics'][number];

const REASSIGNMENT_ERRORS: ErrorMapping = { ...TOPIC_ERRORS, INVALID: 'INVALID_REPLICATION_FACTOR' };

export const REPLICA_HANDLERS: Handlers<'AlterPartitionReassignments' | 'ListPartitionReassignments'> = checked({
  async AlterPartitionReassignments({ topics, allowReplicationFactorChange }, call) {
    const responses = await mapBounded(topics, async (topic) => {
      const result = await attempt(REASSIGNMENT_ERRORS, () => reassign(call, topic, allowReplicationFactorChange));
      const partitions = topic.partitions.map(({ partitionIndex }) => ({ partitionIndex, ...result }));
      return { name: topic.name, partitions };
    });
    return { allowReplicationFactorChange, responses };
  },

  ListPartitionReassignments({ topics: named }, { api, port }) {
    const wanted = named && new Map(named.map(({ name, partitionIndexes }) => [name, partitionIndexes]));
    return attempt(TOPIC_ERRORS, async () => {
      const topics = (await api.run('listTopics', {})).topics.map(({ name, partitions }) => {
        const asked = partitions.filter(({ partition }) => wanted === null || wanted.get(name)?.includes(partition));
        return { name, partitions: asked.flatMap((partition) => reassignmentsOf(partition, port)) };
      });
      return { topics: topics.filter(({ partitions }) => partitions.length > 0) };
    });
  },
});

function reassignmentsOf({ partition, replicas, move }: PartitionInfo, { brokerIdOf }: KafkaPort) {
  if (move === undefined) return [];
  const addingReplicas = move.to === undefined ? [] : [brokerIdOf(move.to)];
  const removingReplicas = move.from === undefined ? [] : [brokerIdOf(move.from)];
  const all = [...replicas.map(brokerIdOf), ...addingReplicas];
  return [{ partitionIndex: partition, replicas: all, addingReplicas, removingReplicas }];
}

async function reassign(
  { api, port }: Call,
  { name, partitions }: Reassignment,
  mayResize: boolean,
): Promise<undefined> {
  const topic = await expectTopic(api, { name });
  expectRight(api, 'manage', name);
  const given = new Map(partitions.map(({ partitionIndex, replicas }) => [partitionIndex, replicas]));
  const isUnchanged = [...given].every(
    ([at, ids]) => `${ids}` === `${topic.partitions[at]?.replicas.map(port.brokerIdOf)}`,
  );
  if (isUnchanged) return;
  const factor = given.get(0)?.length ?? 0;
  const present = topic.partitions[0]!.replicas.length;
  const isUniform = topic.partitions.every(({ partition }) => given.get(partition)?.length === factor);
  if (!mayResize || !isUniform || factor === present) {
    throw new Refusal('INVALID_REPLICA_ASSIGNMENT', 'Give all partitions the same, new number of replicas.');
  }
  if (factor === 2 && api.cluster().nodes.filter(isMember).length > 2) {
    throw new Refusal('INVALID_REPLICATION_FACTOR', 'A partition needs three replicas to survive a failure.');
  }
  await api.run(factor > present ? 'setReplicas' : 'reduceReplicas', { topic: name, replicas: factor });
}
