/** Kafka's clients on a cluster that an earlier release has created, with its records, positions and tokens. */
import { Kafka, logLevel, type SASLOptions } from 'kafkajs';
import { expect, test } from 'vitest';
import { connect, utf8 } from '../../src/client/index.ts';
import { CODES } from '../../src/server/kafka/wire/errors.ts';
import { TestCluster } from '../processes/support/test-cluster.ts';
import { connectTo, coordinates, joinAlone } from '../server/kafka/support/connect.ts';
import { Member } from '../server/kafka/support/member.ts';
import { commit, committed } from '../server/kafka/support/requests.ts';
import { testCertificates } from '../support/certificates.ts';
import { logdrive } from '../support/command.ts';
import { eventually } from '../support/eventually.ts';
import { freePorts } from '../support/free-ports.ts';
import { hasReleased } from '../support/released.ts';

const QUIET = { logLevel: logLevel.NOTHING, retry: { retries: 1_000, maxRetryTime: 500 } };

test.runIf(hasReleased)('a rolling upgrade from 0.7.0 ends with the listener on', async () => {
  await using cluster = await TestCluster.create({ isNear: true, released: { n1: '0.7.0', n2: '0.7.0', n3: '0.7.0' } });
  await using client = await connect(cluster.nodes.map(({ address }) => address));
  const brokers = (await freePorts(3)).map((port) => `127.0.0.1:${port}`);
  const doctor = async () =>
    `${(await logdrive(['doctor', '--duration', '100ms', '--data-dir', cluster.nodes[0]!.dataDir])).stdout}`;
  await client.admin.ensureTopic({ name: 'orders' });
  for (const [at, node] of cluster.nodes.entries()) {
    await client.topic('orders', utf8).append({ value: `before ${node.id}` });
    if (at === 0) await client.admin.savePositions('billing', [{ topic: 'orders', partition: 0, next: 1 }]);
    await node.drain();
    node.start({ flags: ['--kafka-listen', brokers[at]!] });
    await node.ready();
    await expect.poll(doctor).toContain(`Kafka listeners: ${at < 2 ? 'n3 has none' : 'every node can be reached'}`);
  }
  const kafka = new Kafka({ brokers, ...QUIET });
  const [producer, consumer] = [kafka.producer(), kafka.consumer({ groupId: 'billing', maxWaitTimeInMs: 100 })];
  const values = new Set<string>();
  await Promise.all([producer.connect(), consumer.connect()]);
  await producer.send({ topic: 'orders', messages: [{ value: 'after' }] });
  await consumer.subscribe({ topic: 'orders' });
  await consumer.run({ eachMessage: async ({ message }) => void values.add(`${message.value}`) });
  await eventually(() => values.has('after'), { what: 'the last record' });
  await Promise.all([producer.disconnect(), consumer.disconnect()]);
  expect([...values]).toEqual(['before n2', 'before n3', 'after']);
});

test.runIf(hasReleased)(
  'after a rolling upgrade from 0.8.0, the shared port opens with `cluster upgrade`',
  async () => {
    await using cluster = await TestCluster.create({
      isNear: true,
      released: { n1: '0.8.0', n2: '0.8.0', n3: '0.8.0' },
    });
    await using client = await connect(cluster.nodes.map(({ address }) => address));
    const brokers = (await freePorts(3)).map((port) => `127.0.0.1:${port}`);
    await client.admin.ensureTopic({ name: 'orders', partitions: 3 });
    for (const value of ['read', 'unread']) await client.topic('orders', utf8).append({ value, partition: 0 });
    await client.admin.savePositions('billing', [{ topic: 'orders', partition: 0, next: 1 }]);
    for (const [at, node] of cluster.nodes.entries()) {
      await node.drain();
      node.start({ flags: ['--kafka-shared-listen', brokers[at]!] });
      await node.ready();
      await expect(connectTo(brokers[at]!).then((wire) => wire.ask('ApiVersions'))).rejects.toThrow();
    }
    expect(await client.admin.run('cluster', {})).toMatchObject({ featureLevel: 13 });
    await eventually(() => client.admin.run('upgradeCluster', { level: 14 }), { what: 'the upgrade' });
    const kafka = new Kafka({ brokers: brokers.slice(0, 1), ...QUIET });
    const producer = kafka.producer({ idempotent: true });
    const consumer = kafka.consumer({ groupId: 'billing', maxWaitTimeInMs: 100 });
    const values = new Set<string>();
    await Promise.all([producer.connect(), consumer.connect()]);
    await producer.send({
      topic: 'orders',
      messages: [0, 1, 2].map((partition) => ({ partition, value: `new ${partition}` })),
    });
    await consumer.subscribe({ topic: 'orders', fromBeginning: true });
    await consumer.run({ eachMessage: async ({ message }) => void values.add(`${message.value}`) });
    await eventually(() => values.size >= 4, { what: 'the records of all partitions' });
    await Promise.all([producer.disconnect(), consumer.disconnect()]);
    expect([...values].sort()).toEqual(['new 0', 'new 1', 'new 2', 'unread']);
  },
);

test.runIf(hasReleased)('beside nodes of 0.9.0, the consumer protocol waits for `cluster upgrade`', async () => {
  await using cluster = await TestCluster.create({ isNear: true, released: { n1: '0.9.0', n2: '0.9.0', n3: '0.9.0' } });
  await using client = await connect(cluster.nodes.map(({ address }) => address));
  const address = `127.0.0.1:${(await freePorts(1))[0]}`;
  const upgrade = async (id: string, flags: string[] = []): Promise<void> => {
    await cluster.node(id).drain();
    cluster.node(id).start({ flags });
    await cluster.node(id).ready();
  };
  await client.admin.ensureTopic({ name: 'orders' });
  await upgrade('n1', ['--kafka-shared-listen', address]);
  // The new node then relays every request to a coordinator of 0.9.0.
  await client.admin.run('drainNode', { node: 'n1' });
  const wire = await connectTo(address);
  const classic = await joinAlone(wire, 'old', 'orders');
  await expect.poll(() => commit(wire, classic, 'orders', 3)).toBe(0);
  const describe = async () => (await wire.ask('ConsumerGroupDescribe', { groupIds: ['old'] })).groups[0].errorCode;
  await expect.poll(describe).toBe(CODES.GROUP_ID_NOT_FOUND);
  const member = new Member(wire, 'a', { groupId: 'old' });
  await expect.poll(() => member.confirm()).toBe(CODES.UNSUPPORTED_VERSION);
  await expect
    .poll(async () => (await wire.ask('LeaveGroup', classic, 2)).errorCode)
    .toBeOneOf([0, CODES.UNKNOWN_MEMBER_ID]);

  for (const id of ['n2', 'n3']) await upgrade(id);
  expect(await client.admin.run('cluster', {})).toMatchObject({ featureLevel: 14 });
  await eventually(() => client.admin.upgradeCluster().then(() => true), { what: 'the upgrade' });
  member.wire = await connectTo(address);
  await coordinates(member.wire, 'old');
  await expect.poll(async () => [await member.confirm(), member.partitions]).toEqual([0, [0]]);
  await expect.poll(() => committed(member.wire, 'old', 'orders')).toMatchObject({ committedOffset: 3 });
});

test.runIf(hasReleased)('transactions are refused beside a node of 0.9.0, and work after the upgrade', async () => {
  await using cluster = await TestCluster.create({ isNear: true, released: { n1: '0.9.0', n2: '0.9.0', n3: '0.9.0' } });
  await using client = await connect(cluster.nodes.map(({ address }) => address));
  const brokers = (await freePorts(3)).map((port) => `127.0.0.1:${port}`);
  await client.admin.createTopic({ name: 'orders' });
  for (const [at, node] of cluster.nodes.entries()) {
    await node.drain();
    node.start({ flags: ['--kafka-listen', brokers[at]!, '--kafka-transactions', 'true'] });
    await node.ready();
    expect(await client.admin.run('cluster', {})).toMatchObject({ featureLevel: 14 });
    const wanted = at < 2 ? CODES.TRANSACTIONAL_ID_AUTHORIZATION_FAILED : CODES.NONE;
    const isAnswered = async () => {
      using wire = await connectTo(brokers[at]!);
      return (await wire.ask('FindCoordinator', { key: 'payments', keyType: 1 }, 3)).errorCode === wanted;
    };
    await eventually(isAnswered, { what: `the error code ${wanted}` });
  }
  const commit = async () => {
    const producer = new Kafka({ brokers, ...QUIET }).producer({ transactionalId: 'payments', idempotent: true });
    try {
      await producer.connect();
      const transaction = await producer.transaction();
      await transaction.send({ topic: 'orders', messages: [{ value: 'paid' }] });
      await transaction.commit();
      return true;
    } finally {
      await producer.disconnect();
    }
  };
  // KafkaJS does not repeat a commit when its coordinator moves.
  await eventually(commit, { what: 'a commit' });
  expect((await client.topic('orders', utf8).read()).records[0]).toMatchObject({ value: 'paid' });
});

test.runIf(hasReleased).each([
  ['0.2.0', 'plain'],
  ['0.3.0', 'scram-sha-256'],
  ['0.7.0', 'scram-sha-512'],
] as const)('a token of %s works with %s', async (version, mechanism) => {
  await using cluster = await TestCluster.create({ isNear: true, nodes: 1, released: { n1: version } });
  await using certificates = await testCertificates({ n1: '127.0.0.1' });
  const [node, address] = [cluster.node('n1'), `127.0.0.1:${(await freePorts(1))[0]}`];
  const client = await connect(node.address);
  await client.admin.createTopic({ name: 'orders' });
  await client.admin.setUser({ name: 'root', admin: true });
  const sasl = { mechanism, username: 'root', password: (await client.admin.createToken('root')).token } as SASLOptions;
  await client.close();
  await node.drain();
  node.start({ flags: ['--kafka-listen', address, '--tls-dir', certificates.dirOf('n1'), '--auth-anonymous', 'no'] });
  await node.reportsReady();
  const admin = new Kafka({ brokers: [address], ssl: { ca: certificates.ca }, sasl, ...QUIET }).admin();
  await eventually(() => admin.connect().then(() => true), { what: 'a login' });
  expect(await admin.listTopics().finally(() => admin.disconnect())).toEqual(['orders']);
});
