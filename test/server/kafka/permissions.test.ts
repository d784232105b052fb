/** Every Kafka API, sent by every kind of user, is allowed exactly if its counterpart in logdrive's own API is. */
// @module-tag slow
import { describe, expect, test } from 'vitest';
import { type Client, connect as connectNatively, type LogError, utf8 } from '../../../src/index.ts';
import type { Rights } from '../../../src/protocol/index.ts';
import { CODES } from '../../../src/server/kafka/wire/errors.ts';
import { uuidOf } from '../../../src/server/kafka/wire/ids.ts';
import { APIS } from '../../../src/server/kafka/wire/messages.ts';
import { SharedCluster, sleep } from './shared-port/cluster.ts';
import { coordinates, joinAlone, scram, startNode } from './support/connect.ts';
import { firstHeartbeat, Member } from './support/member.ts';
import {
  batchOf,
  commit,
  commitRequest,
  committed,
  fetchRequest,
  joinRequest,
  produce,
  produceRequest,
  searchRequest,
} from './support/requests.ts';
import { resourcesOf } from './support/topic-admin.ts';
import { addPartitionRequest, type ProducerFields, stageRequest, Transactional } from './support/transactional.ts';
import { type ApiName, Disconnected, type Message } from './support/wire.ts';

const ALL = ['*'];
const USERS: Readonly<Record<string, Rights>> = {
  nothing: {},
  ...Object.fromEntries(
    ['append', 'read', 'work', 'jobs', 'manage', 'names'].map((right) => [right, { [right]: ALL }]),
  ),
  monitor: { monitor: true },
  admin: { admin: true },
  consumer: { read: ALL, names: ALL },
  processor: { read: ALL, append: ALL, names: ALL },
  'other-id': {
    read: ALL,
    append: ALL,
    names: ['billing', 'native', 'idle', 'own', 'spare', 'twin', 'modern', 'own-modern'],
  },
  cleaner: { read: ALL, manage: ALL },
  'other-topic': { read: ['other'], append: ['other'], manage: ['other'], names: ALL },
  'stream-reader': { read: ['secret/mine'], names: ALL },
  'stream-writer': { append: ['secret/mine'] },
};
const BEFORE_LOGIN = ['ApiVersions', 'SaslHandshake', 'SaslAuthenticate'];
const DENIALS: readonly number[] = [
  CODES.UNKNOWN_TOPIC_OR_PARTITION,
  CODES.UNKNOWN_TOPIC_ID,
  CODES.TOPIC_AUTHORIZATION_FAILED,
  CODES.GROUP_AUTHORIZATION_FAILED,
  CODES.TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
];

type Counterpart = (client: Client) => Promise<unknown>;
/** With a pattern, the row is about whether both responses show it. Otherwise it is about whether both succeed. */
type Row = readonly [
  api: ApiName,
  request: object,
  counterpart: Counterpart,
  shown?: RegExp | undefined,
  version?: number,
];

const run =
  (name: string, fields: object = {}): Counterpart =>
  (client) =>
    client.admin.run(name as never, fields as never);
const read: Counterpart = (client) => client.topic('secret').read();
const consume = run('syncConsumer', { group: 'native', consumer: 'c', topics: ['secret'] });

/** A transactional id needs the permission that a group of that name needs. */
function transactionRowsOf(producer: ProducerFields, member: Message): readonly Row[] {
  const { transactionalId } = producer;
  const useId = run('removeConsumer', { group: transactionalId, consumer: 'c' });
  const append: Counterpart = (client) => client.topic('ledger', utf8).append({ value: 'v' });
  return [
    ['FindCoordinator', { coordinatorKeys: [transactionalId], keyType: 1 }, useId],
    ['InitProducerId', { transactionalId: 'refunds', transactionTimeoutMs: 1_000 }, useId],
    ['AddPartitionsToTxn', addPartitionRequest(producer, 'secret'), useId],
    ['AddOffsetsToTxn', { ...producer, ...member }, useId],
    ['Produce', stageRequest(producer, 'ledger', ['v']), (client) => useId(client).then(() => append(client))],
    [
      'TxnOffsetCommit',
      { ...producer, ...commitRequest(member, 'secret', 1) },
      (client) => useId(client).then(() => consume(client)),
    ],
    ['EndTxn', { ...producer, committed: false }, useId],
  ];
}

function rowsOf(member: Message, modern: Message, topicId: string, replicas: readonly number[]): readonly Row[] {
  const [name, topic] = ['secret', 'secret'];
  const resources = [{ resourceType: 2, resourceName: name, configs: [{ name: 'retention.ms', value: '777000777' }] }];
  const [describeTopic, describeGroup] = [run('describeTopic', { topic }), run('describeGroup', { group: 'billing' })];
  const retain = run('setRetention', { topic, maxAgeMs: 777_000_777 });
  const append = (key: string): Row => [
    'Produce',
    produceRequest(name, batchOf([{ key, value: 'v' }])),
    (client) => client.topic(name, utf8).append({ key, value: 'v' }),
  ];
  const changes = (validateOnly: boolean): Row[] => [
    ['AlterConfigs', { resources, validateOnly }, retain],
    ['IncrementalAlterConfigs', { resources, validateOnly }, retain],
    [
      'IncrementalAlterConfigs',
      { resources: resourcesOf('orders', { 'cleanup.policy': 'compact' }), validateOnly },
      run('configureTopic', { topic: 'orders' }),
    ],
    ['CreatePartitions', { topics: [{ name: 'orders', count: 2 }], validateOnly }, retain],
    [
      'CreateTopics',
      { topics: [{ name: 'new', numPartitions: 1, replicationFactor: 1 }], validateOnly },
      run('createTopic', { name: `new-${validateOnly}` }),
    ],
  ];
  return [
    append('mine'),
    append('theirs'),
    ['InitProducerId', { transactionalId: null }, run('whoami')],
    ['DescribeCluster', {}, run('cluster')],
    ['Fetch', fetchRequest(name, 0), read],
    ['Fetch', { topics: [{ ...fetchRequest('', 0).topics[0], topicId }] }, read, undefined, 17],
    ...[-1, -2].map((time): Row => ['ListOffsets', searchRequest(name, time), describeTopic, /"offset":\d|diskBytes/]),
    ...[0, -3].map((time): Row => ['ListOffsets', searchRequest(name, time), read]),
    ['Metadata', { topics: null }, run('listTopics'), /secret/],
    ['Metadata', { topics: [{ name }] }, describeTopic],
    ['Metadata', { topics: [{ name: null, topicId }] }, describeTopic, /secret/],
    ['Metadata', { topics: [{ name: 'automatic' }] }, run('createTopic', { name: 'manual' })],
    ['DescribeConfigs', { resources }, describeTopic, /777000777/],
    ['DescribeLogDirs', { topics: null }, describeTopic, /secret.*(partitionSize|diskBytes)/],
    ['DescribeAcls', {}, run('cluster'), /secret/],
    ['ListPartitionReassignments', { topics: null }, run('listTopics')],
    [
      'AlterPartitionReassignments',
      { topics: [{ name, partitions: [{ replicas }] }] },
      run('setReplicas', { topic, replicas: replicas.length }),
    ],
    ['FindCoordinator', { coordinatorKeys: ['billing'] }, describeGroup],
    ['ListGroups', {}, run('listGroups'), /billing/],
    ['DescribeGroups', { groups: ['billing'] }, describeGroup],
    ['DescribeGroups', { groups: ['billing'] }, describeGroup, /memberMetadata.*secret|"topic":"secret"/],
    ['OffsetFetch', { groups: [{ groupId: 'billing', topics: null }] }, describeGroup, /:4242,/],
    [
      'OffsetFetch',
      { groups: [{ groupId: 'billing', topics: [{ name, partitionIndexes: [0] }] }] },
      describeGroup,
      /:4242,/,
    ],
    ['OffsetCommit', commitRequest(member, name, 1), consume],
    ['OffsetCommit', commitRequest({ groupId: 'idle' }, name, 1), consume],
    ['OffsetCommit', commitRequest(member, 'other', 1), consume],
    ['Heartbeat', member, consume],
    ['SyncGroup', member, consume],
    ['JoinGroup', joinRequest('own', [name]), consume],
    ['JoinGroup', { ...joinRequest('billing', []), ...member }, consume],
    ['LeaveGroup', { ...member, members: [member] }, consume],
    ['JoinGroup', joinRequest('billing', ['other']), consume],
    ['ConsumerGroupDescribe', { groupIds: ['modern'] }, describeGroup],
    ['ConsumerGroupDescribe', { groupIds: ['modern'] }, describeGroup, /(Names?|topic)":\[?"secret/],
    ['OffsetCommit', commitRequest(modern, name, 1), consume],
    ['ConsumerGroupHeartbeat', { ...modern, memberEpoch: modern.generationId }, consume],
    ['ConsumerGroupHeartbeat', firstHeartbeat('own-modern', 'a', [name]), consume],
    ['ConsumerGroupHeartbeat', firstHeartbeat('modern', modern.memberId, ['other']), consume],
    ['ConsumerGroupHeartbeat', { ...modern, memberEpoch: -1 }, consume],
    ['OffsetDelete', { groupId: 'spare', topics: [{ name, partitions: [{}] }] }, consume],
    ['DeleteGroups', { groupsNames: ['idle'] }, run('deleteGroup', { group: 'twin' })],
    ...changes(true),
    ...changes(false),
    [
      'DeleteRecords',
      { topics: [{ name, partitions: [{ offset: 1 }] }] },
      (client) => read(client).then(() => client.admin.trim(name, 1)),
    ],
    ['DeleteTopics', { topics: [{ topicId }] }, run('deleteTopic', { topic: 'orders' })],
  ];
}

const textOf = (value: unknown) =>
  JSON.stringify(value, (_, each) => (each instanceof Uint8Array ? Buffer.from(each).toString() : each));

const CONFIG = {
  listen: '127.0.0.1:0',
  auth: { anonymous: 'no' },
  kafka: { createTopics: true, transactions: true },
} as const;

/** A drained node of three. It leads nothing, so it relays every request. */
async function startRelay() {
  const cluster = await SharedCluster.start(3, CONFIG);
  const { client } = cluster;
  await client.admin.deleteTopic('orders');
  await client.admin.createTopic({ name: 'orders' });
  const connect = async () => cluster.connect('n1');
  const addUser = async (name: string, rights: Rights) => {
    await client.admin.setUser({ name, ...rights });
    return (await client.admin.createToken(name)).token;
  };
  const connectAs = async (name: string, rights: Rights) => {
    const wire = await connect();
    await scram(wire, name, await addUser(name, rights));
    return wire;
  };
  await client.admin.run('drainNode', { node: 'n1' });
  const broker = { url: cluster.servers.get('n2')!.clientUrl };
  return { broker, client, connect, addUser, connectAs, log: () => cluster.lines.join('') };
}

async function begin(port: string) {
  const node = await (port === 'shared' ? startRelay() : startNode(CONFIG));
  const { admin } = node.client;
  const { id } = await admin.createTopic({ name: 'secret', streams: true, retention: { maxAgeMs: 777_000_777 } });
  await admin.createTopic({ name: 'other' });
  await admin.createTopic({ name: 'ledger' });
  const root = await node.connectAs('root', { admin: true });
  await produce(root, 'secret', batchOf([{ key: 'theirs', value: 'v' }]));
  const member = await joinAlone(root, 'billing', 'secret');
  await coordinates(root, 'modern');
  const { claim: modern } = await new Member(root, 'a', {
    groupId: 'modern',
    subscribedTopicNames: ['secret'],
  }).settle();
  for (const each of [member, { groupId: 'idle' }, { groupId: 'twin' }, { groupId: 'spare' }])
    await commit(root, each, 'secret', 4242);
  // This position keeps the group in existence when the secret topic is deleted.
  await commit(root, { groupId: 'spare' }, 'other', 0);
  const { fields } = await Transactional.start(root);
  // The drained node hands over its partitions.
  if (port === 'shared') await sleep(3_000);
  const state = async () => {
    // A follower lists its own offsets, so it has to learn of the last commit.
    if (port === 'shared') await sleep(20);
    return textOf([await admin.run('listTopics', {}), await admin.run('listGroups', {}), await root.ask('ListGroups')]);
  };
  const rows = rowsOf(member, modern, uuidOf(Number(id)), port === 'shared' ? [0, 0, 0] : [1]);
  return { ...node, root, state, rows: [...transactionRowsOf(fields, member), ...rows] };
}

describe.each(['ordinary', 'shared'])('on the %s port', (port) => {
  test('a stranger is disconnected at every API', async () => {
    const { rows, connect, state, log } = await begin(port);
    expect(new Set([...BEFORE_LOGIN, ...rows.map(([api]) => api)])).toEqual(new Set(APIS.map(({ name }) => name)));
    const before = await state();
    for (const [api, request] of rows) await expect((await connect()).ask(api, request)).rejects.toThrow(Disconnected);
    expect(await state()).toBe(before);
    expect(log()).toContain('This node needs a token');
  });

  test.each(Object.entries(USERS))('the user %s', async (user, rights) => {
    const { rows, connect, addUser, broker, state } = await begin(port);
    const [token, wire] = [await addUser(user, rights), await connect()];
    await scram(wire, user, token);
    await using client = await connectNatively(broker.url!, { auth: { token } });
    for (const [api, request, counterpart, shown, version] of rows) {
      const before = await state();
      const response = textOf(await wire.ask(api, request, version));
      const errors = [...response.matchAll(/[eE]rrorCode":(-?[1-9]\d*)/g)].map(([, code]) => Number(code));
      const hasChanged = (await state()) !== before;
      const native = await counterpart(client).then(
        (result) => textOf({ result }),
        (error: LogError) => void expect(['FORBIDDEN', 'TOPIC_NOT_FOUND']).toContain(error.code),
      );
      const what = `${api}: ${response}`;
      if (shown !== undefined) expect.soft(shown.test(response), what).toBe(shown.test(native ?? ''));
      else if (native !== undefined) expect.soft(errors, what).toEqual([]);
      else expect.soft([DENIALS.includes(errors[0]!), hasChanged], what).toEqual([true, false]);
    }
  });

  test('a hidden topic gets the same responses as one that does not exist', async () => {
    const { rows, connectAs, client } = await begin(port);
    const wire = await connectAs('ann', USERS['other-topic']!);
    const answers = () =>
      Promise.all(
        rows.map(
          ([api, request, , , version]) =>
            /Group|InitProducerId|EndTxn/.test(api) || 'memberId' in request || wire.ask(api, request, version),
        ),
      );
    const before = await answers();
    await client.admin.deleteTopic('secret');
    expect(await answers()).toEqual(before);
    expect(await committed(wire, 'billing', 'secret')).toMatchObject({ errorCode: CODES.TOPIC_AUTHORIZATION_FAILED });
  });

  test('a member stays when one with further topics joins, but does not lead', async () => {
    const { root, connectAs } = await begin(port);
    const wire = await connectAs('ann', USERS['other-topic']!);
    const member = await joinAlone(wire, 'mixed', 'other');
    const joined = root.ask('JoinGroup', joinRequest('mixed', ['secret']));
    await coordinates(wire, 'mixed');
    expect(await wire.ask('JoinGroup', { ...joinRequest('mixed', ['other']), ...member })).toMatchObject({
      errorCode: 0,
      members: [],
    });
    expect((await joined).members).toHaveLength(2);
  });
});
