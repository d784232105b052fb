/** What every client must be able to do, and what it is told about the features that logdrive lacks. */
import { hash } from 'node:crypto';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { utf8 } from '../../../src/client/index.ts';
import { codecIn } from '../../../src/protocol/batch-codec.ts';
import { connectTo } from '../../server/kafka/support/connect.ts';
import { fetchFrom } from '../../server/kafka/support/requests.ts';
import { CLIENTS, type ClientName, driverOf, HAS_CLIENTS, IDEMPOTENT, nameOf, printed } from './drivers.ts';
import { bytesSentOn, type MeteredNode, startMeteredNode } from './metered-node.ts';

/** In the order of their numbers. */
const CODECS = ['none', 'gzip', 'snappy', 'lz4', 'zstd'];
const COUNT = 200;
/** The hash keeps the compression ratio in the range in which a node stores a batch compressed. */
const LINES = Array.from({ length: COUNT }, (_, at) => `key${at} ${`välue${hash('sha512', `${at}`)}`.repeat(10)}`);

/** What a client reports for a transactional id. Some replace the node's message by their own for its code. */
const NO_TRANSACTIONS: readonly (readonly [ClientName, RegExp])[] = [
  ['kcat', /no Kafka transactions/],
  ['confluent-kafka', /no Kafka transactions/],
  ['KafkaJS', /Transactional Id authorization failed/],
  ['@platformatic/kafka', /no Kafka transactions/],
  ['@confluentinc/kafka-javascript', /no Kafka transactions/],
  ['Java', /TransactionalIdAuthorizationException/],
  ['franz-go', /TRANSACTIONAL_ID_AUTHORIZATION_FAILED/],
  ['Sarama', /authorization failed/],
  ['aiokafka', /TransactionalIdAuthorizationFailed/],
];

describe.skipIf(!HAS_CLIENTS)('one node', () => {
  let node: MeteredNode;

  beforeAll(async () => {
    node = await startMeteredNode();
    await node.cluster.client.admin.ensureTopic({ name: 'refused' });
  });
  afterAll(() => node?.[Symbol.asyncDispose]());

  describe.for(CLIENTS)('%s', (client) => {
    test.for(client === 'KafkaJS' ? ['none', 'gzip'] : CODECS)('writes and reads the codec %s', async (codec) => {
      const topic = nameOf(client, codec);
      await node.cluster.client.admin.ensureTopic({ name: topic });
      const bytesBefore = bytesSentOn(node.sockets);
      const settings = { ...IDEMPOTENT, 'compression.type': codec };
      await driverOf(client, node)('produce', topic, settings).write(LINES).finish();

      expect((await node.cluster.read(topic)).map(({ key, value }) => `${key} ${value}`)).toEqual(LINES);
      // A client silently sends plain batches if it takes the broker to be too old for a codec.
      const wasCompressed = bytesSentOn(node.sockets) - bytesBefore < LINES.join().length / 2;
      expect(wasCompressed).toBe(codec !== 'none');

      using wire = await connectTo(node.cluster.bootstrap);
      expect(CODECS[codecIn((await fetchFrom(wire, topic)).records)]).toBe(codec);
      const consumer = driverOf(client, node)('consume', topic, { 'group.id': topic });
      await consumer.until('all records', () => consumer.events('record').length >= LINES.length);
      await consumer.finish();
      expect(consumer.events('record')).toEqual((await node.cluster.read(topic)).map(printed));
    });

    test("reads logdrive's records in a group, and resumes at its positions", async () => {
      const topic = nameOf(client, 'group');
      await node.cluster.client.admin.ensureTopic({ name: topic, partitions: 3 });
      const log = node.cluster.client.topic(topic, utf8);
      for (const value of ['first', 'second']) {
        await Promise.all(Array.from({ length: 60 }, (_, at) => log.append({ key: `key${at}`, value })));
        const expected = (await node.cluster.read(topic)).filter((record) => record.value === value).map(printed);
        const consumer = driverOf(client, node)('consume', topic, { 'group.id': topic });
        await consumer.until('60 records', () => consumer.events('record').length >= 60);
        await consumer.finish();

        expect(consumer.events('record').sort()).toEqual(expected.sort());
        const { partitions } = await node.cluster.client.admin.describeGroup(topic);
        expect(partitions.map(({ lag }) => lag)).toEqual([0, 0, 0]);
      }
    });
  });

  test.for(CLIENTS.filter((client) => client !== 'kcat'))(
    '%s creates, describes and deletes a topic',
    async (client) => {
      const { admin } = node.cluster.client;
      const run = driverOf(client, node);
      const topic = nameOf(client, 'managed');
      await run('create', topic).finish();
      expect(await admin.describeTopic(topic)).toMatchObject({ retention: { maxAgeMs: 3_600_000 } });
      expect(await run('describe', topic).finish()).toContain('partitions 3');
      await run('delete', topic).finish();
      await expect(admin.describeTopic(topic)).rejects.toMatchObject({ code: 'TOPIC_NOT_FOUND' });
    },
  );

  test('kcat describes a topic', async () => {
    await node.cluster.client.admin.ensureTopic({ name: 'described', partitions: 5 });
    expect(await driverOf('kcat', node)('describe', 'described').finish()).toEqual(['partitions 5']);
  });

  test.for(NO_TRANSACTIONS)('%s fails to start a transaction', async ([client, reason]) => {
    const producer = driverOf(client, node)('produce', 'refused', { ...IDEMPOTENT, 'transactional.id': 'payments' });
    expect(await producer.write(LINES.slice(0, 1)).failure()).toMatch(reason);
    expect(await node.cluster.read('refused')).toEqual([]);
  });
});
