/** Kafka clients respect protected topics, and their members show in `group info`. */
// @module-tag slow
import { Kafka, logLevel } from 'kafkajs';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { closeAll } from '../../server/support/closing.ts';
import { node, startNode } from '../../server/support/real-node.ts';
import { logdriveOk } from '../../support/command.ts';

let kafka: Kafka;

beforeAll(async () => {
  await startNode({ kafka: { listen: '127.0.0.1:0' }, topics: { protected: ['orders'] } });
  kafka = new Kafka({ clientId: 'shop', brokers: [node.kafkaAddress!], logLevel: logLevel.NOTHING });
  for (const topic of ['orders', 'other']) await logdriveOk(['topic', 'create', topic, '-s', node.httpUrl!]);
});
afterAll(closeAll);

test('DeleteTopics refuses a protected topic', async () => {
  const admin = kafka.admin();
  await admin.connect();
  onTestFinished(() => admin.disconnect());
  await expect(admin.deleteTopics({ topics: ['orders'] })).rejects.toMatchObject({
    type: 'TOPIC_AUTHORIZATION_FAILED',
  });
  await admin.deleteTopics({ topics: ['other'] });
  expect(await admin.listTopics()).toEqual(['orders']);
});

test('a member shows its host, client id and last heartbeat', async () => {
  const consumer = kafka.consumer({ groupId: 'billing', maxWaitTimeInMs: 100 });
  await consumer.connect();
  onTestFinished(() => consumer.disconnect());
  await consumer.subscribe({ topic: 'orders' });
  await consumer.run({ eachMessage: async () => undefined });
  const { stderr } = await logdriveOk(['group', 'info', 'billing', '-s', node.httpUrl!]);
  expect(stderr).toMatch(/^Member kafka:\S+ process 127\.0\.0\.1 \(shop\), last heartbeat \d+s ago\.$/m);
});
