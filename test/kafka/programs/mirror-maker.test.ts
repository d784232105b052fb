/** The switch from a real Kafka, in the order of the guide. */
import kafkajs from 'kafkajs';
import { expect, onTestFinished, test } from 'vitest';
import { utf8 } from '../../../src/client/index.ts';
import { startKafka } from '../../support/apache-kafka.ts';
import { driverOf, HAS_CLIENTS } from '../clients/drivers.ts';
import { kafkaCommand } from '../support/java.ts';
import { Program } from '../support/program.ts';
import { Guide } from './guide.ts';

const topic = 'orders';
const PARTITIONS = [0, 1, 2];
/** Kafka has deleted this many records of each partition, so a position that is not translated would skip records. */
const DELETED = 500;
const TIMESTAMP = Date.now() - 60_000;

const range = (from: number, to: number): number[] => Array.from({ length: to - from }, (_, at) => from + at);
const atOffset = (offset: number): { partition: number; offset: string }[] =>
  PARTITIONS.map((partition) => ({ partition, offset: String(offset) }));

test.skipIf(!HAS_CLIENTS)("MirrorMaker 2 copies a topic and a group's position through a leader's crash", async () => {
  const guide = await Guide.follow('Moving from Kafka');
  const { cluster } = guide;
  const kafka = await startKafka();
  onTestFinished(async () => await kafka[Symbol.asyncDispose]());
  const source = new kafkajs.Kafka({ brokers: [...kafka.brokers], logLevel: kafkajs.logLevel.NOTHING });
  const [admin, producer] = [source.admin(), source.producer({ idempotent: true })];
  await driverOf('confluent-kafka', { bootstrap: kafka.brokers.join(), dir: cluster.dir })('create', topic).finish();
  for (const client of [admin, producer]) {
    onTestFinished(() => client.disconnect());
    await client.connect();
  }
  // The value of each record is its offset in Kafka.
  let tail = 0;
  const produce = async (count: number): Promise<void> => {
    const fields = { key: 'key', timestamp: String(TIMESTAMP), headers: { origin: 'kafka' } };
    for (const partition of PARTITIONS) {
      const messages = range(tail, tail + count).map((offset) => ({ ...fields, partition, value: String(offset) }));
      await producer.send({ topic, messages });
    }
    tail += count;
  };
  const commit = (offset: number): Promise<void> =>
    admin.setOffsets({ groupId: 'billing', topic, partitions: atOffset(offset) });
  await produce(DELETED + 500);
  // KafkaJS deletes records only of a topic whose metadata it has loaded.
  await admin.fetchTopicOffsets(topic);
  await admin.deleteTopicRecords({ topic, partitions: atOffset(DELETED) });
  await commit(DELETED);

  const file = guide.write('mm2.properties', guide.block('properties'), { 'kafka.example:9092': kafka.brokers.join() });
  const command = kafkaCommand('org.apache.kafka.connect.mirror.MirrorMaker', file, '--clusters', 'logdrive');
  const mirror = new Program('MirrorMaker', command, guide.envOf('mirror'));
  const copied = (): Promise<void> =>
    mirror.until('the copy', async () => {
      const { partitions } = await cluster.client.admin.describeTopic(topic);
      return partitions.every((partition) => (partition.tail ?? 0) >= tail - DELETED);
    });
  await copied();
  await Promise.all([produce(500), cluster.killLeader(topic)]);
  await produce(500);
  await copied();

  const position = tail - 50;
  await commit(position);
  await mirror.until('positions from after the crash', async () => {
    const { partitions } = await cluster.client.admin.describeGroup('billing');
    return partitions.filter(({ next = 0 }) => next > 500).length === PARTITIONS.length;
  });
  const consumer = driverOf('confluent-kafka', cluster)('consume', topic, {
    ...guide.cluster.adminLogin,
    'group.id': 'billing',
  });
  await produce(100);
  await copied();
  await mirror.kill('SIGTERM');

  const stored = await cluster.read(topic);
  for (const partition of PARTITIONS) {
    const values = stored.filter((record) => record.partition === partition).map(({ value }) => Number(value));
    expect(values).toEqual(range(DELETED, tail));
    const consumed = (): number[] => consumer.events(`record ${partition}`).map((line) => Number(line.split(' ')[2]));
    await consumer.until('the last record', () => consumed().includes(tail - 1));
    const first = consumed()[0]!;
    expect(first).toBeGreaterThan(DELETED + 500);
    expect(first).toBeLessThanOrEqual(position);
    expect(consumed()).toEqual(range(first, tail));
  }
  for await (const record of cluster.client.topic(topic, utf8).subscribe({ to: 'tail' })) {
    const headers = record.headers.map(({ key, value }) => `${key}=${Buffer.from(value!)}`);
    expect([record.key, record.timestamp, headers]).toEqual(['key', TIMESTAMP, ['origin=kafka']]);
  }
  expect(await cluster.client.admin.describeTopic(topic)).toMatchObject({ retention: { maxAgeMs: 3_600_000 } });
  expect((await admin.listTopics()).sort()).toEqual(['__consumer_offsets', topic]);
});
