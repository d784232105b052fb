/** Topics and their settings, where logdrive differs from Kafka. */
// @module-tag slow
import { expect, test } from 'vitest';
import { CODES } from '../../../src/server/kafka/wire/errors.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { connectTo, startNode } from './support/connect.ts';
import type { Message } from './support/wire.ts';

const configsOf = (settings: object) => Object.entries(settings).map(([name, value]) => ({ name, value }));

async function withTopic(settings: object) {
  const node = await startNode();
  const wire = await node.connect();
  const topics = [{ name: 't', numPartitions: -1, replicationFactor: -1, configs: configsOf(settings) }];
  const { errorCode } = (await wire.ask('CreateTopics', { topics })).topics[0];
  const alter = async (changes: object) => {
    const resources = [{ resourceType: 2, resourceName: 't', configs: configsOf(changes) }];
    return (await wire.ask('IncrementalAlterConfigs', { resources })).responses[0].errorCode;
  };
  return { ...node, errorCode, alter, described: () => node.client.admin.describeTopic('t') };
}

test('compact alone turns retention off, until the policy also has delete', async () => {
  const { alter, described } = await withTopic({ 'cleanup.policy': 'compact', 'retention.ms': '5' });
  expect((await described()).retention.maxAgeMs).toBeUndefined();
  for (const change of [
    { 'retention.ms': '7' },
    { 'cleanup.policy': 'delete' },
    { 'delete.retention.ms': '1' },
    { 'segment.ms': '1' },
  ]) {
    expect(await alter(change)).toBe(CODES.INVALID_CONFIG);
  }
  expect(await alter({ 'retention.ms': '7', 'cleanup.policy': 'delete, compact' })).toBe(0);
  expect(await described()).toMatchObject({ retention: { maxAgeMs: 7 }, compaction: {} });
});

test('the largest int64 means no limit', async () => {
  const most = '9223372036854775807';
  const { described } = await withTopic({
    'cleanup.policy': 'compact,delete',
    'retention.ms': most,
    'delete.retention.ms': most,
  });
  expect((await described()).compaction).toEqual({ tombstoneRetentionMs: Number.MAX_SAFE_INTEGER });
  expect((await described()).retention.maxAgeMs).toBeUndefined();
});

test("a change keeps logdrive's other limits, and ignored settings are logged", async () => {
  const { client, alter, described, log } = await withTopic({ 'segment.bytes': '1048576' });
  await client.admin.run('setRetention', { topic: 't', maxRecords: 9 });
  await alter({ 'retention.bytes': '1000' });
  expect((await described()).retention).toMatchObject({ maxRecords: 9, maxBytes: 1_000 });
  expect(log()).toMatch(/segment\.bytes.*were ignored/);
});

test('LogAppendTime is refused', async () => {
  expect(await withTopic({ 'message.timestamp.type': 'LogAppendTime' })).toMatchObject({
    errorCode: CODES.INVALID_CONFIG,
  });
});

test.each([
  [0, [], ['orders']],
  [1, [], []],
  [1, null, ['orders']],
  [1, [{ name: 'orders' }, { name: 'orders' }], ['orders']],
])('Metadata %i of %j has %j', async (version, topics, names) => {
  const wire = await (await startNode()).connect();
  expect((await wire.ask('Metadata', { topics }, version)).topics.map(({ name }: Message) => name)).toEqual(names);
});

test.each([
  [true, true, 0],
  [true, false, 3],
  [false, true, 3],
])(
  'a topic is created if the node (%s) and the client (%s) allow it',
  async (createTopics, allowAutoTopicCreation, errorCode) => {
    const wire = await (await startNode({ kafka: { createTopics } })).connect();
    const { topics } = await wire.ask('Metadata', { topics: [{ name: 'new' }], allowAutoTopicCreation });
    expect(topics).toMatchObject([{ errorCode }]);
  },
);

test('a topic with a replication factor of 2 gets the three replicas with which it survives a failure', async () => {
  await using broker = await testBroker({ nodes: 3, kafka: true });
  const wire = await connectTo(broker.kafkaAddress!.split(',')[0]!);
  const { topics } = await wire.ask('CreateTopics', {
    topics: [{ name: 't', numPartitions: 1, replicationFactor: 2 }],
  });
  expect(topics).toMatchObject([{ errorCode: 0, replicationFactor: 3 }]);
});
