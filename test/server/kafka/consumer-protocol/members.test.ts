/** How members of the consumer protocol (KIP-848) get, keep and lose their partitions. */
// @module-tag slow
import { describe, expect, test } from 'vitest';
import { epochOf, indexOf } from '../../../../src/features/groups/kafka-consumer/consumer-member.ts';
import type { GroupConsumer } from '../../../../src/features/groups/machine/index.ts';
import { CODES } from '../../../../src/server/kafka/wire/errors.ts';
import { stallCommits } from '../../../features/transactions/support/stalls.ts';
import { eventually } from '../../../support/eventually.ts';
import { SharedCluster, sleep } from '../shared-port/cluster.ts';
import { coordinates, joinAlone } from '../support/connect.ts';
import { firstHeartbeat, Member } from '../support/member.ts';
import { batchOf, commit, committed, produce } from '../support/requests.ts';
import type { Message } from '../support/wire.ts';
import { begin, described, PORTS, pair, sceneOf } from './scene.ts';

const { STALE_MEMBER_EPOCH, FENCED_MEMBER_EPOCH, UNKNOWN_MEMBER_ID, NOT_COORDINATOR } = CODES;

test('an epoch stands for its log index, also when the 31 bits wrap around', () => {
  const stored = { startedAtMs: 2 ** 31 - 10, changed: 2 ** 31 + 5 } as GroupConsumer;
  const indexes = [2 ** 31 - 9, 2 ** 31 - 2, 2 ** 31 - 1, stored.changed];
  expect(indexes.map(epochOf)).toEqual([2 ** 31 - 8, 2 ** 31 - 1, 1, 7]);
  expect(indexes.map((index) => indexOf(epochOf(index), stored))).toEqual(indexes);
  for (const epoch of [epochOf(stored.startedAtMs), 0, -1]) expect(indexOf(epoch, stored)).toBeUndefined();
});

describe.each(PORTS)('on the %s port', (port) => {
  test('a partition moves after its owner has reported it gone, and the owner commits until then', async () => {
    const { member, wire, admin } = await begin(port);
    const first = await member('a').settle();
    const { claim } = first;
    const second = await member('b').settle();
    await first.beat();
    await first.beat();
    await second.beat();
    expect([first.partitions, second.partitions]).toEqual([[0], []]);
    expect([await first.commit(1, 5), await second.commit(1, 6)]).toEqual([0, 0]);
    const early = second.claim;
    await first.confirm();
    await second.beat();
    expect(second.partitions).toEqual([1]);
    const late = [await first.commit(1, 9), await first.commit(1, 9, claim), await second.commit(1, 9, early)];
    expect(late).toEqual([0, 0, STALE_MEMBER_EPOCH]);
    expect((await admin.describeGroup('billing')).partitions.map(({ next }) => next)).toEqual([undefined, 5]);
    // An old epoch is good for a partition that has stayed, and a commit may move a position back.
    expect([await first.commit(0, 7, claim), await first.commit(0, 3)]).toEqual([0, 0]);
    expect(await committed(wire, 'billing', 'orders')).toMatchObject({ committedOffset: 3 });
  });

  test('a static member gets its partitions back, but not while its instance runs', async () => {
    const scene = await begin(port);
    const [first, second] = await pair(scene, { instanceId: 'one' });
    const [{ claim }, { epoch }] = [first, second];
    const successor = scene.member('c', { instanceId: 'one' });
    expect(await successor.confirm()).toBe(CODES.UNRELEASED_INSTANCE_ID);
    expect(scene.log()).toContain('Another member has this group.instance.id');
    expect(await first.beat({ memberEpoch: -2 })).toBe(0);
    expect(await first.beat({ memberEpoch: claim.generationId })).toBe(FENCED_MEMBER_EPOCH);
    await sleep(30_000);
    await successor.settle();
    await second.beat();
    expect([successor.partitions, second.partitions, second.epoch]).toEqual([[0], [1], epoch]);
    expect(await first.commit(0, 1, { ...claim, groupInstanceId: 'one' })).toBe(CODES.FENCED_INSTANCE_ID);
  });
});

test('a commit saves the partitions that the member owns, and skips the others', async () => {
  const scene = await begin();
  const [{ claim }] = await pair(scene);
  const partitions = [0, 1].map((partitionIndex) => ({ partitionIndex, committedOffset: 4 }));
  const request = { ...claim, generationIdOrMemberEpoch: claim.generationId, topics: [{ name: 'orders', partitions }] };
  const { topics } = await scene.wire.ask('OffsetCommit', request);
  expect(topics[0].partitions).toMatchObject([{ errorCode: 0 }, { errorCode: 0 }]);
  expect(scene.log()).toContain('The member does not own this partition');
  expect((await scene.admin.describeGroup('billing')).partitions.map(({ next }) => next)).toEqual([4, undefined]);
  expect(await commit(scene.wire, { groupId: 'billing' }, 'orders', 1)).toBe(UNKNOWN_MEMBER_ID);
});

test('the commit of a lost partition is skipped also if the next rebalance has begun', async () => {
  const scene = await begin();
  const [first, second] = await pair(scene);
  expect([await second.commit(1, 4), await second.beat({ memberEpoch: -1 })]).toEqual([0, 0]);
  // The partition is back, but the member has not heard of that.
  expect(await first.commit(1, 2)).toBe(0);
  expect((await scene.admin.describeGroup('billing')).partitions.map(({ next }) => next)).toEqual([undefined, 4]);
});

test.each([
  ['librdkafka', [5_000, 5_000]],
  ['apache-kafka-java', [200, 2_000]],
])('%s gets the heartbeat intervals %j while its partitions change, and afterward', async (name, intervals) => {
  const { member, wire } = await begin();
  await wire.ask('ApiVersions', { clientSoftwareName: name, clientSoftwareVersion: '2.14.1' }, 3);
  const first = member('a');
  await first.confirm();
  expect([first.intervalMs, (await first.settle()).intervalMs]).toEqual(intervals);
});

test.each(PORTS)('on the %s port, the join of librdkafka waits up to a second for partitions', async (port) => {
  const { member, wire } = await begin(port);
  await wire.ask('ApiVersions', { clientSoftwareName: 'librdkafka', clientSoftwareVersion: '2.14.1' }, 3);
  const [first, second] = [member('a'), member('b')];
  expect([await first.confirm(), first.partitions, await first.commit(1, 3)]).toEqual([0, [0, 1], 0]);
  const beganMs = Date.now();
  expect([await second.confirm(), second.partitions]).toEqual([0, []]);
  expect(Date.now() - beganMs).toBeLessThan(2_000);
  await first.settle();
  expect((await second.settle()).partitions).toEqual([1]);
});

test('OffsetFetch checks the member and its epoch, if it names them', async () => {
  const { member, wire } = await begin();
  const first = await member('a').settle();
  await first.commit(0, 4);
  const fetch = async (fields: object): Promise<number> => {
    const [group] = (await wire.ask('OffsetFetch', { groups: [{ groupId: 'billing', topics: null, ...fields }] }))
      .groups;
    return group.errorCode || group.topics[0].partitions[0].committedOffset;
  };
  const own = { memberId: 'a', memberEpoch: first.epoch };
  const asked = [own, {}, { ...own, memberId: 'b' }, { ...own, memberEpoch: first.epoch + 1 }];
  expect(await Promise.all(asked.map(fetch))).toEqual([4, 4, UNKNOWN_MEMBER_ID, STALE_MEMBER_EPOCH]);
});

test('a lost response costs nothing, and a heartbeat with an old epoch releases nothing', async () => {
  const { member } = await begin();
  const first = await member('a').settle();
  const { epoch } = first;
  const second = await member('b').settle();
  await first.beat();
  await first.beat({ memberEpoch: epoch, topicPartitions: [] });
  await sleep(11_000);
  await first.beat({ memberEpoch: epoch });
  await second.beat();
  expect([first.partitions, second.partitions]).toEqual([[0], []]);
});

test('a delayed heartbeat changes neither the subscription nor the list of partitions', async () => {
  const { member } = await begin();
  const first = member('a');
  await first.confirm();
  const delayed = { memberEpoch: first.epoch, subscribedTopicNames: [], topicPartitions: [] };
  await first.settle();
  await first.beat(delayed);
  await first.beat();
  expect(first.partitions).toEqual([0, 1]);
});

test('a partition stays with a member that is slow to apply it, until that member has taken and released it', async () => {
  const { member } = await begin();
  const first = member('a');
  await first.confirm();
  await first.beat();
  const second = await member('b').settle();
  for (const endMs = Date.now() + 20_000; Date.now() < endMs; await sleep(2_000)) {
    expect([await first.beat(), await second.beat()]).toEqual([0, 0]);
    expect([first.partitions, second.partitions]).toEqual([[0, 1], []]);
  }
  expect([await first.confirm(), first.partitions, await first.confirm()]).toEqual([0, [0], 0]);
  await second.beat();
  expect(second.partitions).toEqual([1]);
});

test('a new coordinator leaves a partition with a member that is slow to apply it', async () => {
  const cluster = await SharedCluster.start(1);
  const { member } = await sceneOf(cluster.client.admin, cluster.connect('n1'), () => '');
  const first = member('a');
  await first.confirm();
  await first.beat();
  const second = await member('b').settle();
  await cluster.kill('n1');
  await cluster.startNode('n1');
  [first.wire, second.wire] = [cluster.connect('n1'), cluster.connect('n1')];
  await coordinates(first.wire, 'billing');
  for (let left = 2; left > 0; left -= 1) await first.beat({ ...first.fields, memberEpoch: first.epoch });
  expect([(await second.settle()).partitions, await first.confirm(), first.partitions]).toEqual([[], 0, [0]]);
});

test('a member that drops a topic while it applies that topic stays in its group', async () => {
  const first = (await begin()).member('a');
  await first.confirm();
  await first.beat();
  const applying = first.assigned;
  for (let left = 3; left > 0; left -= 1) await first.beat({ subscribedTopicNames: [] });
  expect([await first.beat({ topicPartitions: applying }), first.partitions]).toEqual([0, []]);
});

test('a partition moves at once from a member that drops its topic before it has taken it', async () => {
  const { member } = await begin();
  const first = member('a');
  await first.confirm();
  await first.beat();
  const applying = first.assigned;
  const second = await member('b').settle();
  for (let left = 3; left > 0; left -= 1) expect(await first.beat({ subscribedTopicNames: [] })).toBe(0);
  expect([first.partitions, (await second.settle()).partitions]).toEqual([[], [0, 1]]);
  // If the member has taken them after all, it must not keep them through a new subscription.
  expect(await first.beat({ topicPartitions: applying })).toBe(0);
  expect(await first.beat({ subscribedTopicNames: ['orders'] })).toBe(FENCED_MEMBER_EPOCH);
});

test('a new coordinator offers the successor of a static member no topic of its predecessor', async () => {
  const cluster = await SharedCluster.start(1);
  const { member, admin } = await sceneOf(cluster.client.admin, cluster.connect('n1'), () => '');
  await admin.createTopic({ name: 'other' });
  await (await member('a', { instanceId: 'one' }).settle()).beat({ memberEpoch: -2 });
  const successor = member('b', { instanceId: 'one', subscribedTopicNames: ['other'] });
  await successor.confirm();
  await cluster.kill('n1');
  await cluster.startNode('n1');
  successor.wire = cluster.connect('n1');
  await coordinates(successor.wire, 'billing');
  expect([await successor.confirm(), successor.partitions]).toEqual([0, [0]]);
  expect(await (await successor.settle()).commit(1, 77)).toBe(STALE_MEMBER_EPOCH);
});

test('a join that takes longer than a tick invents no offset', async () => {
  const cluster = await SharedCluster.start(3);
  const { member, admin } = await sceneOf(cluster.client.admin, cluster.connect('n1'), () => '');
  const first = await member('a').settle();
  expect([await first.commit(0, 1), await first.beat({ memberEpoch: -1 })]).toEqual([0, 0]);
  // One of the nodes is the coordinator, which gets the join at once and commits it after the delay.
  for (const id of cluster.ids) {
    const next = new Member(cluster.connect(id), `b-${id}`);
    await sleep(1_000);
    for (const a of cluster.ids)
      for (const b of cluster.othersOf(a)) cluster.network.stalledUntilMs.set(`${a}>${b}`, Date.now() + 300);
    await (await next.settle()).beat({ memberEpoch: -1 });
  }
  expect((await admin.describeGroup('billing')).partitions.flatMap(({ next }) => next ?? [])).toEqual([1]);
});

test('the eviction of the last member invents no offset', async () => {
  const { member, admin } = await begin();
  await admin.createTopic({ name: 'other' });
  const first = await member('a').settle();
  expect([await first.commit(0, 1), await first.beat({ memberEpoch: -1 })]).toEqual([0, 0]);
  await member('b', { subscribedTopicNames: ['other'] }).settle();
  await sleep(50_000);
  const { partitions } = await admin.describeGroup('billing');
  expect(partitions.flatMap(({ next }) => next ?? [])).toEqual([1]);
});

test('a member that is still applying a deleted topic has to join again for the recreated topic', async () => {
  const { member, admin } = await begin();
  const first = member('a');
  await first.confirm();
  await first.beat();
  await admin.deleteTopic('orders');
  await admin.createTopic({ name: 'orders' });
  expect(await first.beat()).toBe(FENCED_MEMBER_EPOCH);
});

test('a member that lists a partition of another member has to join again', async () => {
  const [first, second] = await pair(await begin());
  expect(await first.beat({ topicPartitions: second.assigned })).toBe(FENCED_MEMBER_EPOCH);
  expect((await second.settle()).partitions).toEqual([0, 1]);
});

test('a member that has not noticed the absence of a partition has to join again', async () => {
  const scene = await begin();
  const [first, second] = await pair(scene);
  const { epoch } = first;
  await second.beat({ memberEpoch: -1 });
  await first.beat();
  expect(await first.beat({ memberEpoch: epoch, topicPartitions: first.assigned })).toBe(FENCED_MEMBER_EPOCH);
});

test('a member that does not release a partition within its rebalance timeout is removed', async () => {
  const { member } = await begin();
  const first = await member('a', { rebalanceTimeoutMs: 5_000 }).settle();
  const second = await member('b').settle();
  // The timeout begins only when the member is told.
  await sleep(10_000);
  expect([await first.beat(), first.partitions]).toEqual([0, [0]]);
  await sleep(3_500);
  expect(await first.beat()).toBe(0);
  await sleep(1_500);
  expect([await first.beat(), await first.commit(0, 1)]).toEqual([UNKNOWN_MEMBER_ID, UNKNOWN_MEMBER_ID]);
  expect((await second.settle()).partitions).toEqual([0, 1]);
});

test('a release counts immediately, although the partition has got another target meanwhile', async () => {
  const { member } = await begin();
  const first = await member('a').settle();
  const second = await member('b').settle();
  expect([await first.beat(), first.partitions]).toEqual([0, [0]]);
  expect(await second.beat({ memberEpoch: -1 })).toBe(0);
  const third = await member('c').settle();
  expect(await first.confirm()).toBe(0);
  expect((await third.settle()).partitions).toEqual([1]);
});

test('the epoch 0 replaces a member of that id, whose earlier epochs are refused', async () => {
  const { member } = await begin();
  // The group has no position, so it disappears with its only member.
  const first = await member('a').settle();
  const again = await member('a').settle();
  expect([await first.beat(), await first.commit(0, 1)]).toEqual([FENCED_MEMBER_EPOCH, STALE_MEMBER_EPOCH]);
  expect([again.partitions, await again.commit(0, 1)]).toEqual([[0, 1], 0]);
});

test('a repeated join keeps the member that the first join has stored', async () => {
  const { member } = await begin();
  await member('a').confirm();
  const again = member('a');
  expect([await again.confirm(), again.partitions]).toEqual([0, [0, 1]]);
});

test('a delayed join with an earlier subscription is no repeat, so the member learns of it', async () => {
  const { member } = await begin();
  const first = member('a', { subscribedTopicNames: ['later'] });
  await first.confirm();
  expect(await first.beat({ subscribedTopicNames: ['orders', 'later'] })).toBe(0);
  await member('a', { subscribedTopicNames: ['later'] }).confirm();
  expect(await first.beat()).toBe(FENCED_MEMBER_EPOCH);
});

test('a session lasts 45 s, and heartbeats come every 2 s, or every 200 ms during a change', async () => {
  const scene = await begin();
  const [first, second] = await pair(scene);
  await first.beat();
  expect(first.intervalMs).toBe(2_000);
  await sleep(42_000);
  await first.beat();
  expect(first.partitions).toEqual([0]);
  await sleep(3_000);
  await first.beat();
  expect([first.partitions, first.intervalMs, await second.beat()]).toEqual([[0, 1], 200, UNKNOWN_MEMBER_ID]);
});

test.each([
  ['leaves', { memberEpoch: -1 }, undefined],
  ['is removed by its instance', undefined, { groupInstanceId: 'one' }],
  ['is removed by its id', undefined, { memberId: 'a' }],
])('the partition of a member that %s moves at once', async (_, last, removed) => {
  const scene = await begin();
  const [first, second] = await pair(scene, { instanceId: 'one' });
  if (last !== undefined) expect([await first.beat(last), first.epoch]).toEqual([0, -1]);
  else await scene.wire.ask('LeaveGroup', { groupId: 'billing', members: [removed] });
  expect((await second.settle()).partitions).toEqual([0, 1]);
});

test('a member follows its topics as they appear, grow and disappear', async () => {
  const { member, admin } = await begin();
  const first = await member('a', { subscribedTopicNames: ['later', '.coordinator'] }).settle();
  expect(first.partitions).toEqual([]);
  await admin.createTopic({ name: 'later' });
  expect((await first.settle()).partitions).toEqual([0]);
  await admin.run('setPartitions', { topic: 'later', partitions: 2 });
  await sleep(1_000);
  expect((await first.settle()).partitions).toEqual([0, 1]);
  await admin.deleteTopic('later');
  expect((await first.settle()).partitions).toEqual([]);
  await admin.createTopic({ name: 'later' });
  expect((await first.settle()).partitions).toEqual([0]);
});

test('a restart neither holds back a partition without a commit, nor invents its offset', async () => {
  const { member, wire, admin } = await begin();
  for (const partition of [0, 1]) await produce(wire, 'orders', batchOf(['a', 'b', 'c']), partition);
  const first = await member('a').settle();
  expect([await first.commit(0, 1), await first.beat({ memberEpoch: -1 })]).toEqual([0, 0]);
  expect((await member('b').settle()).partitions).toEqual([0, 1]);
  expect((await admin.describeGroup('billing')).partitions.map(({ next }) => next)).toEqual([1, undefined]);
});

test('the successor of a static member gets no topic to which it has not subscribed', async () => {
  const { member, admin } = await begin();
  await admin.createTopic({ name: 'other' });
  await (await member('a', { instanceId: 'one' }).settle()).beat({ memberEpoch: -2 });
  const successor = member('b', { instanceId: 'one', subscribedTopicNames: ['other'] });
  expect([await successor.confirm(), successor.partitions]).toEqual([0, []]);
  expect((await successor.settle()).partitions).toEqual([0]);
});

test.for(['classic', 'consumer'])('a member of the %s protocol can move its offset back', async (protocol) => {
  const { wire, member } = await begin();
  const claim =
    protocol === 'classic' ? await joinAlone(wire, 'billing', 'orders') : (await member('a').settle()).claim;
  for (const offset of [9, 7]) expect(await commit(wire, claim, 'orders', offset)).toBe(0);
  expect(await committed(wire, 'billing', 'orders')).toMatchObject({ committedOffset: 7 });
});

test('a member that would take a recreated topic for the deleted one has to join again', async () => {
  const { member, admin } = await begin();
  const first = await member('a').settle();
  await admin.deleteTopic('orders');
  await admin.createTopic({ name: 'orders' });
  expect([await first.commit(0, 9), await first.beat()]).toEqual([STALE_MEMBER_EPOCH, FENCED_MEMBER_EPOCH]);
  expect((await member('a').settle()).partitions).toEqual([0]);
});

test('a successor gets a partition only after the stalled commit of a logdrive consumer', async () => {
  const { member, admin, wire } = await begin();
  await admin.createTopic({ name: 'invoices' });
  const native = { group: 'billing', consumer: 'c1' };
  const { partitions } = await admin.run('syncConsumer', { ...native, topics: ['orders'], waitMs: 10_000 });
  const batch = { ...native, topic: 'orders', partition: 0, grant: partitions[0]!.grant, from: 0, next: 5 };
  const stall = stallCommits('billing');
  void Promise.allSettled([admin.run('commitBatch', { ...batch, records: [{ topic: 'invoices', value: 'a' }] })]);
  await eventually(() => stall.isReached, { what: 'the hold' });
  await admin.run('removeConsumer', native);
  const successor = await member('a').settle();
  expect(successor.partitions).toEqual([1]);
  stall.end();
  expect((await successor.settle()).partitions).toEqual([0, 1]);
  expect(await committed(wire, 'billing', 'orders')).toMatchObject({ committedOffset: 5 });
});

test('a new coordinator accepts commits, asks for a full heartbeat, and moves no partition', async () => {
  const cluster = await SharedCluster.start(3);
  const { admin } = cluster.client;
  const scene = await sceneOf(admin, cluster.connect('n1'), () => '');
  const members = await pair(scene, { instanceId: 'one' });
  const stateOf = () => members.map(({ epoch, partitions }) => [epoch, partitions]);
  const before = stateOf();
  // Each node stops once, so one of them is the coordinator.
  let asked = 0;
  for (const id of cluster.ids) {
    await cluster.kill(id);
    await sleep(3_000);
    const wire = cluster.connect(cluster.othersOf(id)[0]!);
    await coordinates(wire, 'billing');
    for (const [partition, each] of members.entries()) {
      each.wire = wire;
      expect(await each.commit(partition, 1)).toBe(0);
      if ((await each.beat()) === NOT_COORDINATOR) asked += 1;
      await each.settle();
    }
    expect(stateOf()).toEqual(before);
    await cluster.startNode(id);
  }
  expect(asked).toBeGreaterThanOrEqual(2);
});

test('a static member that has left before a restart of the coordinator can return', async () => {
  const cluster = await SharedCluster.start(1);
  const scene = await sceneOf(cluster.client.admin, cluster.connect('n1'), () => '');
  const [first] = await pair(scene, { instanceId: 'one' });
  await first.beat({ memberEpoch: -2 });
  await cluster.kill('n1');
  await cluster.startNode('n1');
  const successor = scene.member('c', { instanceId: 'one' });
  successor.wire = cluster.connect('n1');
  await coordinates(successor.wire, 'billing');
  expect((await successor.settle()).partitions).toEqual([0]);
});

test('version 0 gets its member id from the coordinator', async () => {
  const { wire } = await begin();
  const { memberId } = await wire.ask('ConsumerGroupHeartbeat', firstHeartbeat('billing', '', ['orders']), 0);
  expect((await described(wire)).members.map((each: Message) => each.memberId)).toEqual([memberId]);
});

test.each([
  [{ memberId: '' }, 'INVALID_REQUEST'],
  [{ memberId: 'a b' }, 'INVALID_REQUEST'],
  [{ memberEpoch: -3 }, 'INVALID_REQUEST'],
  [{ instanceId: 'i'.repeat(256) }, 'INVALID_REQUEST'],
  [{ rebalanceTimeoutMs: -1 }, 'INVALID_REQUEST'],
  [{ subscribedTopicNames: null }, 'INVALID_REQUEST'],
  [{ topicPartitions: null }, 'INVALID_REQUEST'],
  [{ serverAssignor: 'other' }, 'UNSUPPORTED_ASSIGNOR'],
  [{ groupId: '.hidden' }, 'INVALID_GROUP_ID'],
  [{ memberEpoch: 5 }, 'UNKNOWN_MEMBER_ID'],
] as const)('a first heartbeat with %j gets %s, and stores nothing', async (fields, error) => {
  const { member, admin } = await begin();
  expect(await member('a').beat({ ...firstHeartbeat('billing', 'a', ['orders']), ...fields })).toBe(CODES[error]);
  expect(await admin.run('listGroups', {})).toEqual({ groups: [] });
});
