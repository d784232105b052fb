/** The settings of topics, where logdrive differs from Kafka or meets its own API. */
// @module-tag slow
import { expect, test } from 'vitest';
import type { BrokerConfig } from '../../../src/index.ts';
import { CODES } from '../../../src/server/kafka/wire/errors.ts';
import { startNode } from './support/connect.ts';
import { type Texts, TopicAdmin } from './support/topic-admin.ts';

const COMPACT = { 'cleanup.policy': 'compact' };
const WEEK_MS = 604_800_000;

async function withTopic(settings: Texts, config?: BrokerConfig) {
  const node = await startNode(config);
  const { admin } = node.client;
  const topic = new TopicAdmin(await node.connect());
  const created = await topic.create(settings);
  return { ...node, admin, topic, created, described: () => admin.describeTopic('t') };
}

test('retention beside compact is stored, and counts only while the policy also has delete', async () => {
  const { topic, described } = await withTopic({ ...COMPACT, 'retention.ms': '5' });
  expect((await described()).retention.maxAgeMs).toBeUndefined();
  await topic.alter({ 'cleanup.policy': 'delete, compact' });
  expect(await described()).toMatchObject({ retention: { maxAgeMs: 5 }, compactionOptions: { keepsEmpty: true } });
  await topic.alter({ 'cleanup.policy': 'delete' }, { operation: 3 });
  expect((await described()).retention.maxAgeMs).toBeUndefined();
  expect(await topic.own()).toEqual({ ...COMPACT, 'retention.ms': '5' });
});

test('compaction begins with the stored lags, changes and grows, but never ends', async () => {
  const { topic, described } = await withTopic({ 'min.compaction.lag.ms': '7', 'max.compaction.lag.ms': '9' });
  await topic.alter(COMPACT, { validateOnly: true });
  expect((await described()).compaction).toBeUndefined();
  await topic.alter(COMPACT);
  expect((await described()).compactionOptions).toEqual({ keepsEmpty: true, minLagMs: 7, maxLagMs: 9 });
  for (const policy of ['delete', null]) {
    expect(await topic.alter({ 'cleanup.policy': policy })).toBe(CODES.INVALID_CONFIG);
  }
  await topic.replace({ 'delete.retention.ms': '3' });
  await topic.grow(2);
  expect(await described()).toMatchObject({ compaction: { tombstoneRetentionMs: 3 }, partitions: [{}, {}] });
  expect((await described()).compactionOptions).toEqual({ keepsEmpty: true });
});

test('a topic with a queue refuses compaction, and the rest of that change', async () => {
  const { topic, admin } = await withTopic({});
  await admin.run('createQueue', { topic: 't', queue: 'q' });
  expect(await topic.alter(COMPACT, { validateOnly: true })).toBe(CODES.INVALID_CONFIG);
  expect(await topic.alter({ ...COMPACT, 'segment.ms': '1' })).toBe(CODES.INVALID_CONFIG);
  expect(await topic.own()).toEqual({});
});

test('concurrent changes all survive, and have their combined effect', async () => {
  const { topic, connect, described } = await withTopic({});
  const changes: Texts[] = [COMPACT, { 'retention.ms': '5' }, { 'segment.ms': '6' }, { 'min.compaction.lag.ms': '7' }];
  const wires = await Promise.all(changes.map(() => connect()));
  await Promise.all(changes.map((change, at) => new TopicAdmin(wires[at]!).alter(change)));
  expect(await topic.own()).toEqual(Object.assign({}, ...changes));
  const { retention, compactionOptions } = await described();
  expect([retention.maxAgeMs, compactionOptions?.minLagMs]).toEqual([undefined, 7]);
});

test('the largest int64 means forever', async () => {
  const most = '9223372036854775807';
  const times = { 'retention.ms': most, 'delete.retention.ms': most, 'min.compaction.lag.ms': most };
  const { described } = await withTopic({ 'cleanup.policy': 'compact,delete', ...times });
  const { retention, compaction, compactionOptions } = await described();
  expect(compaction).toEqual({ tombstoneRetentionMs: Number.MAX_SAFE_INTEGER });
  expect([retention.maxAgeMs, compactionOptions?.minLagMs]).toEqual([undefined, Number.MAX_SAFE_INTEGER]);
});

test("a change keeps logdrive's other limits", async () => {
  const { admin, topic, described } = await withTopic({});
  await admin.setRetention('t', { maxRecords: 9, maxAgeMs: 8 });
  await topic.alter({ 'retention.bytes': '1000' });
  expect((await described()).retention).toMatchObject({ maxRecords: 9, maxAgeMs: 8, maxBytes: 1_000 });
});

test("a change declares only its own names, so a replacement keeps logdrive's settings of compaction", async () => {
  const { admin, topic, described } = await withTopic({});
  await admin.setRetention('t', { maxAgeMs: WEEK_MS, maxBytes: 9_000 });
  await admin.setCompaction('t', { tombstoneRetentionMs: WEEK_MS, minLagMs: 7 });
  await topic.alter({ 'max.compaction.lag.ms': '9' });
  expect((await described()).kafka).toEqual({ settings: { 'max.compaction.lag.ms': '9' } });
  await topic.replace({ 'retention.ms': '999000' });
  const { retention, compaction, compactionOptions, kafka } = await described();
  expect([retention, kafka]).toEqual([{ maxAgeMs: 999_000 }, { settings: { 'retention.ms': '999000' } }]);
  expect([compaction, compactionOptions]).toEqual([
    { tombstoneRetentionMs: WEEK_MS },
    { keepsEmpty: true, minLagMs: 7 },
  ]);
});

test("a compacted topic without a limit remembers its policy, and logdrive's suspended retention", async () => {
  const { admin, topic, described } = await withTopic({});
  await admin.setRetention('t', { maxAgeMs: WEEK_MS });
  await admin.setCompaction('t', {});
  const changes: Texts[] = [{ 'retention.ms': '-1' }, { 'retention.ms': '999000' }];
  for (const change of changes) await topic.alter(change);
  expect((await described()).retention.maxAgeMs).toBe(999_000);
  await admin.setRetention('t', { maxAgeMs: WEEK_MS });
  for (const policy of ['compact', 'compact,delete']) await topic.alter({ 'cleanup.policy': policy });
  expect((await described()).retention.maxAgeMs).toBe(WEEK_MS);
});

test("retention accepts every number that Kafka's parser does", async () => {
  const { topic, created, described } = await withTopic({ 'retention.bytes': '-2', 'retention.ms': ' +060000' });
  expect([created.errorCode, (await described()).retention]).toEqual([0, { maxAgeMs: 60_000 }]);
  expect(await topic.alter({ 'retention.bytes': '+5000', 'retention.ms': '-01' })).toBe(0);
  expect((await described()).retention).toEqual({ maxBytes: 5_000 });
  expect(await topic.alter({ 'retention.ms': '-2' })).toBe(CODES.INVALID_CONFIG);
});

test('a broker reports the default size limit of topics, and lets a tool remove throttles but not set them', async () => {
  const { connect, topic } = await withTopic({});
  const wire = await connect();
  const broker = { resourceType: 4, resourceName: '1' };
  const resources = [{ ...broker, configurationKeys: ['message.max.bytes'] }];
  const { results } = await wire.ask('DescribeConfigs', { resources });
  expect(results[0].configs[0].value).toBe((await topic.all())['max.message.bytes']);
  const codeOf = async (configOperation: number, value: string | null): Promise<number> => {
    const configs = [{ name: 'leader.replication.throttled.rate', configOperation, value }];
    return (await wire.ask('IncrementalAlterConfigs', { resources: [{ ...broker, configs }] })).responses[0].errorCode;
  };
  expect([await codeOf(1, null), await codeOf(0, '1')]).toEqual([0, CODES.INVALID_CONFIG]);
});

test("logdrive's own API removes only the declarations that it contradicts", async () => {
  const kept = { 'retention.bytes': '-1', 'segment.ms': '1' };
  const lost = { 'cleanup.policy': 'delete', 'retention.ms': '5', 'min.compaction.lag.ms': '7' };
  const { admin, topic } = await withTopic({ ...kept, ...lost });
  await admin.setRetention('t', { maxAgeMs: 6 });
  expect(await topic.own()).toEqual({ ...kept, ...lost, 'retention.ms': '6' });
  await admin.setCompaction('t', {});
  expect(await topic.own()).toEqual({ ...kept, 'retention.ms': '6', 'cleanup.policy': 'compact,delete' });
  await topic.alter(COMPACT);
  await admin.setRetention('t', { maxRecords: 9 });
  expect(await topic.own()).toEqual({ 'segment.ms': '1', 'cleanup.policy': 'compact,delete' });
});

test('a creation stores mistakes with a warning, and a change refuses new ones', async () => {
  const odd = { 'segment.ms': 'soon', 'min.foo': '1', 'max.message.bytes': '9000000' };
  const { topic, log } = await withTopic(odd);
  expect(await topic.own()).toEqual(odd);
  expect(log()).toMatch(/segment\.ms.*min\.foo.*max.message.bytes counts as 4194304/);
  expect(await topic.replace(await topic.all())).toBe(0);
  for (const wrong of [{ 'segment.ms': 'later' }, { 'min.bar': '1' }, { 'compression.type': 'x'.repeat(4_096) }]) {
    expect(await topic.alter(wrong)).toBe(CODES.INVALID_CONFIG);
  }
  expect(await topic.alter({ 'min.foo': null })).toBe(0);
});

test('min.insync.replicas above the majority is refused, unless it is already stored', async () => {
  const above = { 'min.insync.replicas': '2' };
  const { admin, topic, created } = await withTopic(above);
  expect(created).toMatchObject({ errorCode: CODES.INVALID_CONFIG, errorMessage: expect.stringContaining('1 of 1') });
  expect(await topic.create({ 'min.insync.replicas': '1' })).toMatchObject({ errorCode: 0 });
  expect(await topic.alter(above)).toBe(CODES.INVALID_CONFIG);
  await admin.run('configureTopic', { topic: 't', kafka: { settings: above } });
  expect(await topic.replace({ ...above, 'segment.ms': '1' })).toBe(0);
});

test("a size limit keeps its way of counting while logdrive's API changes only its number", async () => {
  const { admin, topic } = await withTopic({ 'retention.bytes': '1000', 'retention.ms': '9', 'segment.ms': '1' });
  const declared = async () => (await admin.describeTopic('t')).kafka?.settings;
  await admin.setRetention('t', { maxBytes: 2_000 });
  expect(await declared()).toEqual({ 'retention.bytes': '2000', 'segment.ms': '1' });
  await Promise.all([3_000, 5_000, 4_000].map((maxBytes) => admin.ensureTopic({ name: 't', retention: { maxBytes } })));
  expect(await declared()).toMatchObject({ 'retention.bytes': '5000' });
  await admin.run('configureTopic', { topic: 't', retention: { maxBytes: 600 } });
  expect(await declared()).toMatchObject({ 'retention.bytes': '600' });
  await admin.setRetention('t', {});
  expect(await topic.own()).toEqual({ 'segment.ms': '1' });
});

test('a creation with over 4 KiB of settings keeps its retention', async () => {
  const { topic, log } = await withTopic({ 'retention.ms': '5', 'compression.type': 'x'.repeat(4_096) });
  expect(await topic.own()).toEqual({ 'retention.ms': '5' });
  expect(log()).toContain('exceed 4 KiB');
});

test('LogAppendTime is refused by name', async () => {
  const { created } = await withTopic({ 'message.timestamp.type': 'LogAppendTime' });
  expect([created.errorCode, created.errorMessage]).toEqual([40, expect.stringContaining('LogAppendTime')]);
});

test("the node's defaults apply to the topics of Kafka's clients, and are not their own settings", async () => {
  const kafka = { retentionMs: WEEK_MS, partitions: 2, createTopics: true };
  const { topic, admin, connect } = await withTopic({}, { kafka });
  const wire = await connect();
  const ageOf = async (name: string) => (await admin.describeTopic(name)).retention.maxAgeMs;
  for (const each of [topic, new TopicAdmin(wire, 'automatic')]) {
    expect(await each.partitions()).toHaveLength(2);
    expect([await each.own(), (await each.all())['retention.ms']]).toEqual([{}, `${WEEK_MS}`]);
  }
  await topic.alter({ 'retention.ms': '-1' });
  expect(await ageOf('t')).toBeUndefined();
  await topic.replace({});
  await new TopicAdmin(wire, 'orders').replace({ 'segment.ms': '1' });
  await new TopicAdmin(wire, 'table').create(COMPACT);
  const ages = await Promise.all(['t', 'automatic', 'orders', 'table'].map(ageOf));
  expect(ages).toEqual([WEEK_MS, WEEK_MS, undefined, undefined]);
});

test('the log names the setting that creates topics at their first use', async () => {
  const { connect, log } = await startNode();
  await new TopicAdmin(await connect()).partitions();
  expect(log()).toContain('set kafka.createTopics');
});
