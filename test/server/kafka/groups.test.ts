/** Kafka's groups beside logdrive's consumers, commands, backups and mirrors, and through a change of coordinator. */
// @module-tag slow
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { commonPermissions } from '../../../src/api/access/grants.ts';
import { assignedTopics } from '../../../src/features/groups/kafka-classic/member-format.ts';
import { CODES } from '../../../src/server/kafka/wire/errors.ts';
import { type TestBroker, testBroker } from '../../../src/testing/index.ts';
import { Command, logdriveOk } from '../../support/command.ts';
import { eventually } from '../../support/eventually.ts';
import { connectTo, coordinates, joinAlone, scram, startNode } from './support/connect.ts';
import { batchOf, commit, committed, joinRequest, produce, subscriptionOf } from './support/requests.ts';
import type { Message, Wire } from './support/wire.ts';

const OUTSIDE = { groupId: 'g' };
/** The longest name, with characters that URLs, metrics and permissions treat specially. */
const ODD_NAME = `shop::a/../b %41?#"\\,${'ü'.repeat(117)}`;
const sleep = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));

async function begin(config: Parameters<typeof startNode>[0] = {}) {
  const node = await startNode({ listen: '127.0.0.1:0', ...config });
  const wire = await node.connect();
  await produce(wire, 'orders', batchOf(['a', 'b', 'c']));
  await coordinates(wire, 'g');
  const { admin } = node.client;
  const joinNatively = () =>
    admin.run('syncConsumer', { group: 'g', consumer: 'own', topics: ['orders'], waitMs: 1_000 });
  const described = async () => (await wire.ask('DescribeGroups', { groups: ['g'] })).groups[0];
  return { ...node, wire, admin, joinNatively, described, url: node.broker.url! };
}

test('logdrive shows the members, their partitions and the lag, and can remove a member', async () => {
  const { wire, admin, url } = await begin();
  const member = await joinAlone(wire, 'g', 'orders');
  await commit(wire, member, 'orders', 1);
  const consumer = `kafka:${member.memberId}`;
  expect(await admin.describeGroup('g')).toMatchObject({
    consumers: [{ consumer, topics: ['orders'] }],
    partitions: [{ topic: 'orders', owner: consumer, next: 1, lag: 2 }],
  });
  expect(`${(await logdriveOk(['group', 'info', 'g', '-s', url])).stdout}`).toContain(consumer);
  await admin.run('removeConsumer', { group: 'g', consumer });
  expect(await commit(wire, member, 'orders', 2)).toBe(CODES.UNKNOWN_MEMBER_ID);
});

test('the two kinds of consumers exclude each other, and hand over their positions', async () => {
  const { wire, admin, joinNatively, described } = await begin();
  const member = await joinAlone(wire, 'g', 'orders');
  await commit(wire, member, 'orders', 2);
  const save = () => admin.savePositions('g', [{ topic: 'orders', partition: 0, next: 0 }]);
  for (const call of [joinNatively, save, () => admin.deleteGroup('g')])
    await expect(call()).rejects.toMatchObject({ code: 'GROUP_IN_USE' });
  await wire.ask('LeaveGroup', member, 2);
  expect((await admin.describeGroup('g')).expiresAfterMs).toBe(7 * 86_400_000);
  expect(await joinNatively()).toMatchObject({ partitions: [{ position: { next: 2 } }] });
  expect((await admin.describeGroup('g')).expiresAfterMs).toBeUndefined();
  expect(await wire.ask('JoinGroup', joinRequest('g', ['orders']))).toMatchObject({
    errorCode: CODES.INCONSISTENT_GROUP_PROTOCOL,
  });
  expect(await commit(wire, OUTSIDE, 'orders', 0)).toBe(CODES.UNKNOWN_MEMBER_ID);
  expect(assignedTopics((await described()).members[0].memberAssignment)).toEqual([
    { topic: 'orders', partitions: [0] },
  ]);
});

test.each([0, 80, 160])(
  'a member that joins right after a logdrive consumer has left stays stored (%i ms)',
  async (ms) => {
    const { wire, admin, joinNatively, log } = await begin();
    await joinNatively();
    await sleep(ms);
    await admin.run('removeConsumer', { group: 'g', consumer: 'own' });
    const member = await joinAlone(wire, 'g', 'orders', { sessionTimeoutMs: 1_000, rebalanceTimeoutMs: 0 });
    for (let left = 6; left > 0; left--) await sleep(500).then(() => wire.ask('Heartbeat', member));
    expect((await admin.run('listGroups', {})).groups).toMatchObject([{ consumers: 1 }]);
    expect(log()).not.toContain('silent');
  },
);

test('the offsets -2 and -1 of a member mean the start and the end', async () => {
  const { wire, admin } = await begin();
  const member = await joinAlone(wire, 'g', 'orders');
  await admin.trim('orders', 1);
  for (const [offset, committedOffset] of [
    [-2, 1],
    [-1, 3],
  ] as const) {
    await commit(wire, member, 'orders', offset);
    expect(await committed(wire, 'g', 'orders')).toMatchObject({ committedOffset });
  }
  expect(await commit(wire, member, 'orders', -1_001)).toBe(CODES.INVALID_REQUEST);
});

test('the offset -1 of a tool leaves a partition without a position, and keeps the others', async () => {
  const { wire, admin } = await begin();
  await admin.createTopic({ name: 'other' });
  for (const topic of ['orders', 'other']) await commit(wire, OUTSIDE, topic, 0);
  for (const groupId of ['g', 'g', 'new']) {
    await coordinates(wire, groupId);
    expect(await commit(wire, { groupId }, 'orders', -1)).toBe(0);
    expect(await committed(wire, groupId, 'orders')).toMatchObject({ errorCode: 0, committedOffset: -1 });
  }
  expect(await committed(wire, 'g', 'other')).toMatchObject({ committedOffset: 0 });
});

async function deleteOffset(wire: Wire, name = 'orders'): Promise<number> {
  const response = await wire.ask('OffsetDelete', { ...OUTSIDE, topics: [{ name, partitions: [{}] }] });
  return response.errorCode || response.topics[0].partitions[0].errorCode;
}

test.each(['Kafka', 'logdrive'])('OffsetDelete spares only the topics that a consumer of %s reads', async (kind) => {
  const { wire, admin, joinNatively } = await begin();
  await admin.createTopic({ name: 'other' });
  for (const topic of ['orders', 'other']) await commit(wire, OUTSIDE, topic, 0);
  await (kind === 'Kafka' ? joinAlone(wire, 'g', 'orders') : joinNatively());
  expect([await deleteOffset(wire), await deleteOffset(wire, 'other')]).toEqual([CODES.GROUP_SUBSCRIBED_TO_TOPIC, 0]);
  expect((await admin.describeGroup('g')).partitions).toMatchObject([{ topic: 'orders', next: 0 }]);
});

test('OffsetDelete waits until the removal of a subscriber is stored', async () => {
  const { wire, connect } = await begin();
  const [member, other] = [await joinAlone(wire, 'g', 'orders'), await connect()];
  await commit(wire, member, 'orders', 1);
  const joining = other.ask('JoinGroup', joinRequest('g', []));
  await sleep(100);
  await wire.ask('JoinGroup', { ...joinRequest('g', ['orders']), ...member });
  await wire.ask('LeaveGroup', member, 2);
  expect(await deleteOffset(wire)).toBe(CODES.COORDINATOR_LOAD_IN_PROGRESS);
  await other.ask('JoinGroup', { ...joinRequest('g', []), memberId: (await joining).memberId });
  expect(await deleteOffset(wire)).toBe(0);
});

test('OffsetDelete needs the permission to read the topic', async () => {
  const { connectAs } = await startNode({ auth: { anonymous: 'no' } });
  const reader = await connectAs('reader', { names: ['g'], read: ['orders'] });
  await coordinates(reader, 'g');
  await commit(reader, OUTSIDE, 'orders', 0);
  expect(await deleteOffset(await connectAs('other', { names: ['g'] }))).toBe(CODES.TOPIC_AUTHORIZATION_FAILED);
  expect(await deleteOffset(reader)).toBe(0);
});

test('a lag monitor does not create __consumer_offsets', async () => {
  const { wire } = await begin({ kafka: { createTopics: true } });
  const { topics } = await wire.ask('Metadata', { topics: [{ name: '__consumer_offsets' }, { name: '__other' }] });
  expect(topics).toMatchObject([{ errorCode: CODES.UNKNOWN_TOPIC_OR_PARTITION }, { errorCode: 0 }]);
});

test.each([
  [5_000, ['active', 'own']],
  [0, ['active', 'left', 'outside', 'own']],
])('with an expiry of %i ms, the groups %j remain', async (groupExpiryMs, names) => {
  const { wire, admin } = await begin({ kafka: { groupExpiryMs } });
  await admin.savePositions('own', [{ topic: 'orders', partition: 0, next: 0 }]);
  for (const groupId of ['active', 'left', 'own']) {
    const member = await joinAlone(wire, groupId, 'orders');
    await commit(wire, member, 'orders', 1);
    if (groupId !== 'active') await wire.ask('LeaveGroup', member, 2);
  }
  await commit(wire, { groupId: 'outside' }, 'orders', 1);
  await sleep(20_000);
  expect((await admin.run('listGroups', {})).groups.map(({ group }: Message) => group)).toEqual(names);
});

test.each([
  ['a\nb', 'without control characters'],
  ['.hidden', 'must not begin with a dot'],
  [`${ODD_NAME}x`, 'at most 255 bytes'],
])('invalid name %# is refused at the join, with its reason in the log', async (key, reason) => {
  const { wire, log } = await begin();
  expect(await wire.ask('FindCoordinator', { key }, 0)).toMatchObject({ errorCode: 0 });
  expect(await wire.ask('JoinGroup', joinRequest(key, []))).toMatchObject({ errorCode: CODES.INVALID_GROUP_ID });
  expect(log()).toContain(reason);
});

test('any text is a name for permissions, URLs, metrics and commands', async () => {
  const { url, addUser, connectAs, wire: anonymous } = await begin();
  await commit(anonymous, await joinAlone(anonymous, ODD_NAME, 'orders'), 'orders', 1);
  const origin = `http://${new URL(url).host}`;
  const described = await fetch(`${origin}/v1/groups/${encodeURIComponent(ODD_NAME)}`);
  expect(await described.json()).toMatchObject({ group: ODD_NAME, partitions: [{ lag: 2 }] });
  const metrics = await (await fetch(`${origin}/metrics`)).text();
  expect(metrics).toContain(`logdrive_group_lag_records{group=${JSON.stringify(ODD_NAME)},topic="orders"} 2`);
  expect(`${(await logdriveOk(['group', 'info', ODD_NAME, '-s', url])).stdout}`).toContain(ODD_NAME);

  await addUser('root', { admin: true });
  for (const [user, pattern, errorCode] of [
    ['exact', ODD_NAME, 0],
    ['prefix', 'shop::*', 0],
    ['parent', 'shop::a', CODES.GROUP_AUTHORIZATION_FAILED],
  ] as const) {
    const wire = await connectAs(user, { read: ['orders'], names: [pattern] });
    expect(await committed(wire, ODD_NAME, 'orders')).toMatchObject({ errorCode });
  }
});

test("a token cannot extend its issuer's group name with a slash", () => {
  const claimed = { names: ['shop/billing', 'team/a/*'] };
  expect(commonPermissions({ names: ['shop', 'team/*'] }, claimed)).toEqual({ names: ['team/a/*'] });
});

test('a new member whose connection closes does not hold up the rebalance', async () => {
  const { wire, connect } = await begin();
  const member = await joinAlone(wire, 'g', 'orders');
  const other = await connect();
  const abandoned = expect(other.ask('JoinGroup', joinRequest('g', ['orders']))).rejects.toThrow();
  await sleep(100).then(other.close);
  await Promise.all([abandoned, sleep(100)]);
  const sinceMs = Date.now();
  expect((await wire.ask('JoinGroup', { ...joinRequest('g', ['orders']), ...member })).members).toHaveLength(1);
  expect(Date.now() - sinceMs).toBeLessThan(100);
});

test('a static member that restarts with other topics causes a rebalance', async () => {
  const { wire } = await begin();
  const restart = async (topic: string) => (await joinAlone(wire, 'g', topic, { groupInstanceId: 'one' })).generationId;
  expect([await restart('orders'), await restart('orders'), await restart('other')]).toEqual([1, 1, 2]);
});

test('the subscriptions of a group have a bounded size', async () => {
  const { wire, connect } = await begin();
  await joinAlone(wire, 'g', 'orders', { rebalanceTimeoutMs: 2_000 });
  const protocols = [{ name: 'range', metadata: subscriptionOf(['orders'], 'x'.repeat(1_000_000)) }];
  const request = { ...joinRequest('g', []), protocols, rebalanceTimeoutMs: 2_000 };
  const joins = await Promise.all(Array.from({ length: 18 }, async () => (await connect()).ask('JoinGroup', request)));
  expect(joins.filter(({ errorCode }) => errorCode === CODES.GROUP_MAX_SIZE_REACHED)).toHaveLength(2);
});

async function coordinatorOf(broker: TestBroker, dead = 0) {
  const wire = await connectTo(broker.kafkaAddress!.split(',')[dead % 3]!);
  const find = async () => {
    const found = await wire.ask('FindCoordinator', { key: 'g' }, 3);
    return found.errorCode === 0 && found.nodeId !== dead && found;
  };
  const { host, port, nodeId } = await eventually(find, { what: 'a coordinator' });
  const coordinator = await connectTo(`${host}:${port}`);
  await coordinates(coordinator, 'g');
  return { wire: coordinator, nodeId, address: `${host}:${port}` };
}

test('the next coordinator keeps a stable group for its user, and rebalances when it needs an assignment', async () => {
  await using broker = await testBroker({ nodes: 3, kafka: true });
  await broker.client().admin.createTopic({ name: 'orders' });
  const first = await coordinatorOf(broker);
  const member = await joinAlone(first.wire, 'g', 'orders');
  await broker.kill(`n${first.nodeId}`);
  const { wire, address } = await coordinatorOf(broker, first.nodeId);
  const [{ admin }, impostor] = [broker.client(), await connectTo(address)];
  await admin.setUser({ name: 'root', admin: true });
  await admin.setUser({ name: 'eve', names: ['g'] });
  await scram(impostor, 'eve', (await admin.createToken('eve')).token);
  for (const api of ['JoinGroup', 'SyncGroup', 'Heartbeat'] as const) {
    expect(await impostor.ask(api, { ...joinRequest('g', []), ...member })).toMatchObject({
      errorCode: CODES.UNKNOWN_MEMBER_ID,
    });
  }
  expect(await wire.ask('Heartbeat', member)).toMatchObject({ errorCode: 0 });
  expect(await commit(wire, member, 'orders', 0)).toBe(0);
  expect(await wire.ask('SyncGroup', member)).toMatchObject({ errorCode: CODES.REBALANCE_IN_PROGRESS });
  const { brokers, controllerId } = await wire.ask('Metadata');
  expect(brokers.map(({ nodeId }: Message) => nodeId)).toEqual([1, 2, 3].filter((id) => id !== first.nodeId));
  expect(controllerId).not.toBe(first.nodeId);
});

test('a restore brings back the position, which a running member must read again', async () => {
  const { wire, admin, url } = await begin();
  const dir = await mkdtemp(join(tmpdir(), 'logdrive-kafka-'));
  onTestFinished(() => rm(dir, { recursive: true }));
  const member = await joinAlone(wire, ODD_NAME, 'orders');
  await commit(wire, member, 'orders', 2);
  await logdriveOk(['snapshot', 'save', join(dir, 'backup'), '-s', url]);
  await admin.deleteTopic('orders');
  await sleep(1_000);
  expect(await wire.ask('Heartbeat', member)).toMatchObject({ errorCode: CODES.UNKNOWN_MEMBER_ID });
  const waiting = await joinAlone(wire, ODD_NAME, 'orders');
  await logdriveOk(['snapshot', 'restore', join(dir, 'backup'), '-s', url]);
  await sleep(1_000);
  expect(await wire.ask('Heartbeat', waiting)).toMatchObject({ errorCode: CODES.REBALANCE_IN_PROGRESS });
  expect(await committed(wire, ODD_NAME, 'orders')).toMatchObject({ errorCode: 0, committedOffset: 2 });
});

test('a mirror carries the position, and its copy refuses Kafka producers until it is promoted', async () => {
  const [from, to] = [await begin(), await begin()];
  await to.admin.deleteTopic('orders');
  await commit(from.wire, await joinAlone(from.wire, ODD_NAME, 'orders'), 'orders', 2);
  const mirror = new Command(['mirror', '-t', 'orders', '--from', from.url, '--to', to.url]);
  const status = async () =>
    JSON.parse(`${(await logdriveOk(['mirror', 'status', '--to', to.url, '--output', 'json'])).stdout}`);
  await eventually(async () => (await status())[0]?.recoveryPointMs != null, { what: 'a recovery point' });
  expect(await produce(to.wire, 'orders', batchOf(['d']))).toMatchObject({
    errorCode: CODES.TOPIC_AUTHORIZATION_FAILED,
  });
  mirror.process.kill('SIGTERM');
  await mirror.finished();
  await logdriveOk(['mirror', 'promote', '--to', to.url]);
  expect(await committed(to.wire, ODD_NAME, 'orders')).toMatchObject({ committedOffset: 2 });
  expect(await to.admin.describeGroup(ODD_NAME)).toMatchObject({ expiresAfterMs: 7 * 24 * 3_600_000 });
  expect(await produce(to.wire, 'orders', batchOf(['d']))).toMatchObject({ baseOffset: 3 });
});
