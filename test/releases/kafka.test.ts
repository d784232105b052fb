/** Kafka's clients on a cluster that an earlier release has created, with its records, positions and tokens. */
import { Kafka, logLevel, type SASLOptions } from 'kafkajs';
import { expect, test } from 'vitest';
import { connect, utf8 } from '../../src/client/index.ts';
import { TestCluster } from '../processes/support/test-cluster.ts';
import { testCertificates } from '../support/certificates.ts';
import { logdrive } from '../support/command.ts';
import { eventually } from '../support/eventually.ts';
import { freePorts } from '../support/free-ports.ts';
import { hasReleased, PREVIOUS, Released } from '../support/released.ts';

const QUIET = { logLevel: logLevel.NOTHING, retry: { retries: 1_000, maxRetryTime: 500 } };

test.runIf(hasReleased)('a rolling upgrade ends with the listener on', async () => {
  await using cluster = await TestCluster.create({
    isNear: true,
    released: { n1: PREVIOUS, n2: PREVIOUS, n3: PREVIOUS },
  });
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

test.runIf(hasReleased).each([
  ['0.2.0', 'plain'],
  ['0.3.0', 'scram-sha-256'],
  ['0.7.0', 'scram-sha-512'],
] as const)('a token of %s works with %s', async (version, mechanism) => {
  await using cluster = await TestCluster.create({ isNear: true, nodes: 1, released: { n1: version } });
  await using certificates = await testCertificates({ n1: '127.0.0.1' });
  const [node, address] = [cluster.node('n1'), `127.0.0.1:${(await freePorts(1))[0]}`];
  const client = await (await (await Released.build(version)).client()).connect(node.address);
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
