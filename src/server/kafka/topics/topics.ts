/** Creates, grows, trims and deletes topics, with the same operations and permissions as the other interfaces. */
import { onLogError } from '../../../base/background.ts';
import { mapBounded } from '../../../base/map-bounded.ts';
import { LogError, PARTITIONS_PER_TOPIC_MAX } from '../../../protocol/index.ts';
import { type Call, checked, type Handlers, throttle } from '../call.ts';
import { TIMES } from '../records/list-offsets.ts';
import { NO_UUID } from '../wire/codec.ts';
import { attempt, RECORD_ERRORS, Refusal, TOPIC_ERRORS } from '../wire/errors.ts';
import { topicIdOf, uuidOf } from '../wire/ids.ts';
import type { Requests } from '../wire/messages.ts';
import { configsOf, ignoredIn, isOnlyCompacted, policiesOf } from './configs.ts';
import { expectRight, expectTopic, findTopic, validName } from './find-topic.ts';
import { isMember } from './metadata.ts';

/** The number of partitions or replicas that asks for the default. */
const DEFAULT = -1;

export const TOPIC_HANDLERS: Handlers<
  'CreateTopics' | 'DeleteTopics' | 'CreatePartitions' | 'DeleteRecords' | 'DescribeLogDirs'
> = checked({
  async CreateTopics({ topics: wanted, validateOnly }, call) {
    const topics = await mapBounded(wanted, async (topic) => {
      return { name: topic.name, ...(await attempt(TOPIC_ERRORS, () => create(topic, validateOnly, call))) };
    });
    return { topics };
  },

  async DeleteTopics({ topics, topicNames }, { api }) {
    const wanted = [...topics, ...topicNames.map((name) => ({ name, topicId: NO_UUID }))];
    const responses = await mapBounded(wanted, async ({ name, topicId }) => {
      const result = await attempt(TOPIC_ERRORS, async () => {
        const topic = await expectTopic(api, name === null ? { id: topicIdOf(topicId) } : { name });
        await api.run('deleteTopic', { topic: topic.name });
        return { name: topic.name, topicId: uuidOf(topic.id) };
      });
      return { name, topicId, ...result };
    });
    return { responses };
  },

  async CreatePartitions({ topics, validateOnly }, call) {
    const { api } = call;
    const results = await mapBounded(topics, async ({ name, count, assignments }) => {
      const result = await attempt({ ...TOPIC_ERRORS, INVALID: 'INVALID_PARTITIONS' }, async () => {
        const { partitions, compaction, streams } = await expectTopic(api, { name });
        expectPartitions(count, partitions.length + 1);
        checkAssignments(name, assignments ?? [], call);
        if (!validateOnly) return await api.run('setPartitions', { topic: name, partitions: count });
        expectRight(api, 'manage', name);
        if (compaction || streams) throw new LogError('INVALID', 'A topic with compaction or streams cannot grow.');
        return undefined;
      });
      return { name, ...result };
    });
    return { results };
  },

  async DeleteRecords(request, call) {
    const topics = await mapBounded(request.topics, async ({ name, partitions: wanted }) => {
      const partitions = await mapBounded(wanted, async ({ partitionIndex, offset }) => {
        const result = await attempt(RECORD_ERRORS, () => trim(call, name, partitionIndex, offset));
        return { partitionIndex, lowWatermark: -1, ...result };
      });
      return { name, partitions };
    });
    return { topics };
  },

  /** Every replica is shown with the size of the leader's. One whose size is unknown is left out. */
  async DescribeLogDirs({ topics: named }, call) {
    const { api, port } = call;
    const isThisBroker = (node: string): boolean => port.brokerIdOf(node) === port.brokerIdOf(api.nodeId);
    const wanted = named && new Map(named.map(({ topic, partitions }) => [topic, partitions]));
    const topics = [];
    for (const { name } of (await api.run('listTopics', {})).topics) {
      if (wanted?.has(name) === false) continue;
      await throttle(call, ['requestsPerSecond']);
      const { partitions: all = [] } = await attempt(TOPIC_ERRORS, () => api.run('describeTopic', { topic: name }));
      const partitions = all
        .filter(({ replicas, diskBytes }) => replicas.some(isThisBroker) && diskBytes !== undefined)
        .filter(({ partition }) => wanted?.get(name)?.includes(partition) ?? true)
        .map(({ partition, diskBytes }) => ({ partitionIndex: partition, partitionSize: diskBytes }));
      if (partitions.length > 0) topics.push({ name, partitions });
    }
    return { results: [{ logDir: 'logdrive', topics }] };
  },
});

async function create(
  { name, numPartitions, replicationFactor, assignments, configs }: Requests['CreateTopics']['topics'][number],
  isDryRun: boolean,
  call: Call,
) {
  const { api } = call;
  // Without a catalog leader, this lookup fails at once, while the creation waits for the election.
  const lookup = findTopic(api, { name: validName(name) });
  const existing = await (isDryRun ? lookup : lookup.catch(onLogError(() => undefined)));
  // Frameworks create their topics at each start, and need this error even without the permission to create them.
  if (existing !== undefined) throw new LogError('TOPIC_EXISTS', `Topic '${name}' already exists.`);
  checkAssignments(name, assignments, call);
  const partitions = assignments.length || (numPartitions === DEFAULT ? 1 : numPartitions);
  const wanted = assignments[0]?.brokerIds.length ?? replicationFactor;
  const policies = policiesOf(configs);
  const nodes = api.cluster().nodes.filter(isMember).length;
  // Two replicas survive a failure in Kafka, but a Raft group needs three for that.
  const replicas = wanted === 2 && nodes >= 3 ? 3 : wanted;
  if (replicas !== DEFAULT && (replicas < 1 || replicas > nodes)) {
    throw new Refusal('INVALID_REPLICATION_FACTOR', `A partition has 1 to ${nodes} replicas in this cluster.`);
  }
  expectPartitions(partitions, 1);
  if (isDryRun) {
    expectRight(api, 'manage', name);
    return { numPartitions: partitions, replicationFactor: replicas };
  }
  const topic = await api.run('createTopic', {
    name,
    partitions,
    ...(replicas !== DEFAULT && { replicas }),
    ...policies,
  });
  warnOfIgnored(name, ignoredIn(configs), call);
  const counts = { numPartitions: partitions, replicationFactor: topic.partitions[0]!.replicas.length };
  return { topicId: uuidOf(topic.id), ...counts, configs: configsOf(topic) };
}

/** Only the size of an assignment counts, because logdrive places the replicas. */
function checkAssignments(topic: string, assignments: readonly { brokerIds: readonly number[] }[], call: Call): void {
  if (assignments.length === 0) return;
  const known = call.api
    .cluster()
    .nodes.filter(isMember)
    .map(({ id }) => call.port.brokerIdOf(id));
  const unknown = assignments.flatMap(({ brokerIds }) => brokerIds).find((id) => !known.includes(id));
  if (unknown !== undefined) throw new Refusal('INVALID_REPLICA_ASSIGNMENT', `There is no broker ${unknown}.`);
  warnOfIgnored(topic, ['the placement of replicas'], call);
}

function warnOfIgnored(topic: string, settings: readonly string[], { api, warnings }: Call): void {
  if (settings.length === 0) return;
  warnings.warn(api.caller, `Topic "${topic}": ${settings.join(', ')}.`, 'settings of a Kafka client were ignored');
}

function expectPartitions(count: number, min: number): void {
  if (count >= min && count <= PARTITIONS_PER_TOPIC_MAX) return;
  const what = `The new number of partitions must be from ${min} to ${PARTITIONS_PER_TOPIC_MAX}, not ${count}.`;
  throw new Refusal('INVALID_PARTITIONS', what);
}

async function trim({ api, port }: Call, name: string, partition: number, offset: number) {
  const topic = await expectTopic(api, { name });
  await api.ledPartition({ id: topic.id }, partition, 'read', port.servedBy);
  const { earliest, tail } = await api.tail({ id: topic.id }, partition);
  if (isOnlyCompacted(topic)) throw new Refusal('POLICY_VIOLATION', `Topic "${name}" has cleanup.policy=compact.`);
  const before = offset === TIMES.latest ? tail : offset;
  if (before < 0 || before > tail) throw new LogError('OUT_OF_RANGE');
  await api.run('trim', { topic: name, topicId: topic.id, partition, before });
  return { lowWatermark: Math.max(earliest, before) };
}
