/** Groups of the consumer protocol (KIP-848) beside other kinds of consumers, tools, limits and feature levels. */
// @module-tag slow
import { expect, test } from 'vitest';
import { assignedTopics } from '../../../../src/features/groups/kafka-classic/member-format.ts';
import {
  emptyReport,
  Reports,
  withHeartbeat,
  withOffer,
} from '../../../../src/features/groups/kafka-consumer/consumer-reports.ts';
import type { BeatRequest } from '../../../../src/features/groups/kafka-requests.ts';
import type { KnownTopics } from '../../../../src/features/groups/known-topics.ts';
import { TOPICS_MAX } from '../../../../src/protocol/index.ts';
import { CODES } from '../../../../src/server/kafka/wire/errors.ts';
import { sleep } from '../shared-port/cluster.ts';
import { coordinates, joinAlone, startNode } from '../support/connect.ts';
import { firstHeartbeat, Member } from '../support/member.ts';
import { committed, joinRequest } from '../support/requests.ts';
import type { Message } from '../support/wire.ts';
import { begin, described, PORTS } from './scene.ts';

const OTHER_KIND = CODES.INCONSISTENT_GROUP_PROTOCOL;
const NATIVE = { group: 'billing', consumer: 'own' };

test.each(PORTS)('tools see the type, the state and the members on the %s port', async (port) => {
  const { member, wire, admin } = await begin(port);
  const classic = await joinAlone(wire, 'old', 'orders');
  const listed = async (filters: object) =>
    (await wire.ask('ListGroups', filters)).groups.map((each: Message) => `${each.groupId} ${each.groupState}`);
  const first = await member('a', { instanceId: 'one' }).settle();
  await member('b').settle();
  await first.beat();
  const orders = (partitions: number[]) => ({ topicPartitions: [{ topicName: 'orders', partitions }] });
  const own = { memberEpoch: first.epoch, instanceId: 'one', clientId: 'test', subscribedTopicNames: ['orders'] };
  expect(await described(wire)).toMatchObject({
    groupState: 'Reconciling',
    assignorName: 'uniform',
    members: [
      { memberId: 'a', ...own, assignment: orders([0, 1]), targetAssignment: orders([0]) },
      { memberId: 'b', instanceId: null, assignment: { topicPartitions: [] }, targetAssignment: orders([1]) },
    ],
  });
  expect(await listed({ typesFilter: ['Consumer'] })).toEqual(['billing Reconciling']);
  expect(await listed({ typesFilter: ['classic'] })).toEqual(['old Stable']);
  await first.settle();
  expect(await listed({ typesFilter: ['consumer'], statesFilter: ['stable'] })).toEqual(['billing Stable']);
  for (const group of [classic.groupId, 'missing'])
    expect(await described(wire, group)).toMatchObject({ errorCode: CODES.GROUP_ID_NOT_FOUND });
  const [{ members }] = (await wire.ask('DescribeGroups', { groups: ['billing'] })).groups;
  expect(assignedTopics(members[1].memberAssignment)).toEqual([{ topic: 'orders', partitions: [1] }]);
  expect((await admin.run('describeGroupDetails', { group: 'billing' })).consumers[0]).toMatchObject({
    consumer: 'kafka-consumer:a',
    process: expect.stringContaining('(test)'),
  });
});

test('a group changes its kind only while it is empty, and keeps its offsets', async () => {
  const { member, wire, admin } = await begin();
  const joinNatively = () => admin.run('syncConsumer', { ...NATIVE, topics: ['orders'] });
  const classic = await joinAlone(wire, 'billing', 'orders');
  expect(await member('a').confirm()).toBe(OTHER_KIND);
  await wire.ask('LeaveGroup', classic, 2);
  const first = await member('a').settle();
  await first.commit(0, 4);
  expect(await wire.ask('JoinGroup', joinRequest('billing', ['orders']))).toMatchObject({ errorCode: OTHER_KIND });
  for (const call of [joinNatively, () => admin.deleteGroup('billing')])
    await expect(call()).rejects.toMatchObject({ code: 'GROUP_IN_USE' });
  await admin.run('removeConsumer', { group: 'billing', consumer: 'kafka-consumer:a' });
  await joinNatively();
  expect(await member('a').confirm()).toBe(OTHER_KIND);
  expect(await committed(wire, 'billing', 'orders')).toMatchObject({ committedOffset: 4 });
});

async function withReaders(readable: readonly string[]) {
  const { client, connectAs } = await startNode({ listen: '127.0.0.1:0', auth: { anonymous: 'no' } });
  const ann = await connectAs('ann', { read: readable, names: ['*'] });
  await coordinates(ann, 'billing');
  return { admin: client.admin, ann, bob: await connectAs('bob', { read: ['orders'], names: ['*'] }) };
}

test('a user cannot change the subscription of a member that waits for an unreadable topic', async () => {
  const { admin, ann, bob } = await withReaders(['secret']);
  const waiting = await new Member(ann, 'a', { subscribedTopicNames: ['secret'] }).settle();
  const unsubscribe = { memberEpoch: waiting.epoch, subscribedTopicNames: [] };
  expect(await new Member(bob, 'a').beat(unsubscribe)).toBe(CODES.GROUP_AUTHORIZATION_FAILED);
  await admin.createTopic({ name: 'secret' });
  expect((await waiting.settle()).partitions).toEqual([0]);
});

test("a user cannot change the pattern of another user's member", async () => {
  const { ann, bob } = await withReaders(['secret']);
  const waiting = await new Member(ann, 'a', { subscribedTopicNames: [], subscribedTopicRegex: 'sec.*' }).settle();
  const unsubscribe = { memberEpoch: waiting.epoch, subscribedTopicRegex: '' };
  expect(await new Member(bob, 'a').beat(unsubscribe)).toBe(CODES.UNKNOWN_MEMBER_ID);
});

test('a refused heartbeat does not renew the session of a user who may no longer read', async () => {
  const { admin, ann, bob } = await withReaders(['orders']);
  const [first, second] = [await new Member(ann, 'a').settle(), await new Member(bob, 'b').settle()];
  await admin.setUser({ name: 'ann', read: ['other'], names: ['*'] });
  for (const endMs = Date.now() + 55_000; Date.now() < endMs; await sleep(4_000)) {
    expect(await first.confirm()).not.toBe(0);
    expect(await second.confirm()).toBe(0);
  }
  expect(second.partitions).toEqual([0]);
});

test('an unused group expires', async () => {
  const { member, admin } = await begin('ordinary', { kafka: { groupExpiryMs: 60_000 } });
  const first = await member('a').settle();
  await first.commit(0, 4);
  await first.beat({ memberEpoch: -1 });
  expect(await admin.describeGroup('billing')).toMatchObject({ expiresAfterMs: 60_000 });
});

test('the memory for subscriptions is limited, and a member that leaves frees its part', async () => {
  const { wire } = await begin();
  const names = (count: number) => Array.from({ length: count }, (_, at) => `${at}`.padEnd(200, 'x'));
  const send = async (request: Message) => (await wire.ask('ConsumerGroupHeartbeat', request)).errorCode;
  const join = (id: number, count = 4_000) => send(firstHeartbeat('billing', `m${id}`, names(count)));
  expect(await join(0, 4_300)).toBe(CODES.GROUP_MAX_SIZE_REACHED);
  for (let id = 0; id < 16; id++) expect(await join(id)).toBe(0);
  expect(await join(16)).toBe(CODES.GROUP_MAX_SIZE_REACHED);
  await send({ groupId: 'billing', memberId: 'm0', memberEpoch: -1 });
  await sleep(500);
  expect(await join(16)).toBe(0);
});

test('one member can read as many topics as a cluster has', () => {
  const topics = { partitionsOf: () => 3, nameOf: (id: number) => `t-${id}` } as unknown as KnownTopics;
  const owned = Array.from({ length: 3 * TOPICS_MAX }, (_, at) => ({ topicId: Math.floor(at / 3), partition: at % 3 }));
  const request = { clientId: 'c', host: '', owned, topics: null, pattern: 't-.*' } as unknown as BeatRequest;
  const reports = new Reports();
  reports.set('billing', 'a', withOffer(withHeartbeat(emptyReport(request, 'tag'), request, 1), owned, topics));
  expect(reports.get('billing', 'a')!.topicNames.size).toBe(TOPICS_MAX);
});
