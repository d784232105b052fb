/** Replication factors and reassignments, on virtual time. */
// @module-tag slow
import { expect, test } from 'vitest';
import { HANDLERS } from '../../../src/server/kafka/apis.ts';
import { ORDINARY_PORT, sharedPort } from '../../../src/server/kafka/ports.ts';
import { CODES } from '../../../src/server/kafka/wire/errors.ts';
import { SimCluster } from '../../broker/support/sim-cluster.ts';
import { simEnv } from '../../broker/support/sim-env.ts';
import { TopicAdmin } from './support/topic-admin.ts';
import type { Message } from './support/wire.ts';

const IDS = [1, 2, 3, 4, 5];

async function withTopic(nodes: number, counts: object, { port = ORDINARY_PORT, ...options }: Message = {}) {
  const cluster = new SimCluster(
    IDS.slice(0, nodes).map((id) => `n${id}`),
    options,
  );
  for (const id of cluster.nodes.keys()) await cluster.start(id, { kafkaAddress: `${id}:9092` });
  await cluster.ready();
  const warnings: string[] = [];
  const context = {
    port,
    env: simEnv(cluster.time, 1, [], { isOver: false, skewMs: 0 }),
    options: { partitions: 1 },
    warnings: { warn: (_: unknown, reason: string) => warnings.push(reason) },
  };
  const ask = (name: string, body: object): Promise<Message> =>
    cluster.wait((HANDLERS as Message)[name](body, { ...context, api: cluster.running()[0] }));
  const topic = new TopicAdmin({ ask });
  await topic.create({}, { assignments: [], ...counts });
  /** The distinct numbers of replicas that Kafka's clients and logdrive's clients see. */
  const factors = async () => {
    const { partitions } = await cluster.wait(cluster.running()[0]!.locateTopic({ name: 't' }));
    const shown = (await topic.partitions()).map(({ replicaNodes }) => replicaNodes.length);
    return [...new Set(shown), ...new Set(partitions.map(({ replicas }) => replicas.length))];
  };
  /** Waits as Terraform does. */
  const reassigned = async () => {
    for (let polls = 0; polls < 2_000; polls++) {
      const [{ partitions = [] } = {}] = (await ask('ListPartitionReassignments', { topics: null })).topics;
      if (!partitions.some((each: Message) => each.addingReplicas.length + each.removingReplicas.length > 0)) return;
      await cluster.time.advance(100);
    }
    expect.unreachable('The reassignment has not ended.');
  };
  return { cluster, topic, warnings, factors, reassigned };
}

test('a new factor holds in all partitions as soon as no reassignment is listed', async () => {
  const { topic, factors, reassigned } = await withTopic(5, { numPartitions: 4, replicationFactor: 1 });
  for (const factor of [2, 3, 2, 5, 2, 4, 3]) {
    expect(await topic.reassign(Array(4).fill(IDS.slice(0, factor)))).toBe(0);
    await reassigned();
    expect(await factors()).toEqual([factor, Math.max(factor, 3)]);
  }
});

test('the factor 2 shows the leader, and any replica that is down', async () => {
  const { cluster, topic } = await withTopic(3, { numPartitions: 3, replicationFactor: 2 });
  expect(await topic.all()).toMatchObject({ 'min.insync.replicas': '1' });
  await cluster.stop('n3');
  await cluster.time.advance(10_000);
  const partitions = await topic.partitions();
  expect(partitions).toHaveLength(3);
  for (const { leaderId, replicaNodes, isrNodes, offlineReplicas } of partitions) {
    expect([replicaNodes.toSorted(), isrNodes, offlineReplicas]).toEqual([[leaderId, 3], [leaderId], [3]]);
  }
});

test.each([2, 3])('added partitions list %i replicas in the requested order, and the first leads', async (factor) => {
  const { cluster, topic, factors } = await withTopic(3, { replicationFactor: factor });
  const assignment = ['321', '312', '132', '213'].map((ids) => Array.from(ids.slice(0, factor), Number));
  expect(await topic.grow(5, assignment)).toBe(0);
  await cluster.time.advance(1_000);
  const expected = assignment.map((ids) => ({ leaderId: ids[0], replicaNodes: ids }));
  expect((await topic.partitions()).slice(1)).toMatchObject(expected);
  expect([await topic.grow(6, [[]]), await topic.grow(7, [[1, 1, 1, 1]])]).toEqual([0, 0]);
  expect(await factors()).toEqual([factor, 3]);
});

test('an assignment does not choose the nodes of added partitions', async () => {
  const { topic } = await withTopic(3, { replicationFactor: 1 });
  await topic.grow(3, [[1], [1]]);
  expect((await topic.partitions()).flatMap(({ replicaNodes }) => replicaNodes).toSorted()).toEqual([1, 2, 3]);
});

test('an assignment does not make a stopped node the preferred leader', async () => {
  const { cluster, topic } = await withTopic(3, { replicationFactor: 3 });
  await cluster.stop('n3');
  await cluster.time.advance(10_000);
  await topic.grow(2, [[3, 2, 1]]);
  expect((await topic.partitions())[1].replicaNodes[0]).not.toBe(3);
});

test('any other reassignment is refused, and changes nothing', async () => {
  const { topic, factors, reassigned } = await withTopic(4, { numPartitions: 2, replicationFactor: 2 });
  const present = (await topic.partitions()).map(({ replicaNodes }) => replicaNodes);
  const others = present.map((ids) => IDS.slice(0, 4).filter((id) => !ids.includes(id)));
  const [three, unknown, repeated] = [3, 9, 1].map((last) => [1, 2, last]);
  for (const assignment of [others, [three], [three, [1]], [three, unknown], [three, repeated], [[], []]]) {
    expect(await topic.reassign(assignment as number[][])).toBe(CODES.INVALID_REPLICA_ASSIGNMENT);
  }
  expect(await topic.reassign([[1], [1]])).toBe(CODES.INVALID_REPLICATION_FACTOR);
  expect(await topic.reassign([three!, three!], { allowReplicationFactorChange: false })).toBe(38);
  expect(await topic.reassign([three!, three!, three!])).toBe(CODES.UNKNOWN_TOPIC_OR_PARTITION);
  expect(await topic.reassign([null])).toBe(CODES.NO_REASSIGNMENT_IN_PROGRESS);
  expect(await topic.reassign(present)).toBe(0);
  await reassigned();
  expect(await factors()).toEqual([2, 3]);
});

test("another number of replicas through logdrive's own API ends the declaration", async () => {
  const { cluster, factors, reassigned } = await withTopic(4, { replicationFactor: 2 });
  await cluster.wait(cluster.broker('n1').run('setReplicas', { topic: 't', replicas: 4 }));
  await cluster.wait(cluster.broker('n1').run('reduceReplicas', { topic: 't', replicas: 3 }));
  await reassigned();
  expect(await factors()).toEqual([3, 3]);
});

test('on the shared port, an assignment repeats the only broker', async () => {
  const { topic, factors } = await withTopic(3, { replicationFactor: 3 }, { port: sharedPort('lb:9092') });
  expect(await topic.reassign([[0, 0]])).toBe(0);
  expect(await factors()).toEqual([2, 3]);
});
