/** The first request of a group creates its coordinator, and KafkaJS does not repeat offsets that come too early. */
import { Kafka, logLevel, Partitioners } from 'kafkajs';
import { expect, onTestFinished, test } from 'vitest';
import { HANG_MS } from '../../support/real-time.ts';
import { ListenerCluster } from '../support/listener-cluster.ts';

test("KafkaJS's first transaction on a new cluster commits its offsets", async () => {
  await using cluster = await ListenerCluster.start({ nodes: 1, flags: ['--kafka-transactions'] });
  const { admin } = cluster.client;
  await admin.ensureTopic({ name: 'orders' });
  const timeouts = { connectionTimeout: HANG_MS, requestTimeout: HANG_MS };
  const kafka = new Kafka({ brokers: [cluster.bootstrap], logLevel: logLevel.NOTHING, ...timeouts });
  const producer = kafka.producer({ transactionalId: 'billing', createPartitioner: Partitioners.DefaultPartitioner });
  onTestFinished(() => producer.disconnect());
  await producer.connect();
  const transaction = await producer.transaction();
  const topics = [{ topic: 'orders', partitions: [{ partition: 0, offset: '7' }] }];
  await transaction.sendOffsets({ consumerGroupId: 'billing', topics });
  await transaction.commit();
  expect((await admin.describeGroup('billing')).partitions).toMatchObject([{ next: 7 }]);
});
