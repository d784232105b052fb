/** Subscriptions by pattern, which the coordinator matches. */
// @module-tag slow
import { RE2JS } from 're2js';
import { expect, onTestFinished, test, vi } from 'vitest';
import { SerialQueue } from '../../../../src/base/serial-queue.ts';
import { expectPattern, TopicMatch } from '../../../../src/features/groups/kafka-consumer/topic-patterns.ts';
import type { KnownTopics } from '../../../../src/features/groups/known-topics.ts';
import { CODES } from '../../../../src/server/kafka/wire/errors.ts';
import { CALLER } from '../../../features/groups/support/classic.ts';
import { SharedCluster, sleep } from '../shared-port/cluster.ts';
import { coordinates, startNode } from '../support/connect.ts';
import { Member } from '../support/member.ts';
import { begin, described, PORTS, pair, sceneOf } from './scene.ts';

const matcher = new SerialQueue();
const only = (pattern: string) => ({ subscribedTopicNames: null, subscribedTopicRegex: pattern });

async function topicsOf(member: Member): Promise<string[]> {
  const [{ assignment }] = (await described((await member.settle()).wire)).members;
  return assignment.topicPartitions.map(({ topicName }: { topicName: string }) => topicName).sort();
}

test.each(PORTS)('on the %s port, a pattern matches whole names, and follows the catalog', async (port) => {
  const { member, admin, log } = await begin(port);
  for (const name of ['eu-1', 'eu-1-old']) await admin.createTopic({ name });
  const first = member('a', { subscribedTopicRegex: '(^eu-\\d+)|(\\..*)' });
  expect(await topicsOf(first)).toEqual(['eu-1', 'orders']);
  await admin.createTopic({ name: 'eu-2' });
  expect(await topicsOf(first)).toEqual(['eu-1', 'eu-2', 'orders']);
  await admin.deleteTopic('eu-1');
  expect(await topicsOf(first)).toEqual(['eu-2', 'orders']);
  first.fields.subscribedTopicRegex = '';
  expect(await topicsOf(first)).toEqual(['orders']);
  expect(await member('b', only('eu-(')).confirm()).toBe(CODES.INVALID_REGULAR_EXPRESSION);
  expect(log()).toContain('missing closing )');
});

test('a pattern matches only the topics that the user may read now', async () => {
  const { client, connectAs } = await startNode({ listen: '127.0.0.1:0', auth: { anonymous: 'no' } });
  for (const name of ['mine', 'secret']) await client.admin.createTopic({ name });
  const wire = await connectAs('ann', { read: ['mine'], append: ['secret'], names: ['*'] });
  await coordinates(wire, 'billing');
  const member = new Member(wire, 'a', only('.*'));
  expect(await topicsOf(member)).toEqual(['mine']);
  await client.admin.setUser({ name: 'ann', read: ['orders'], monitor: true, names: ['*'] });
  expect(await member.confirm()).toBe(CODES.COORDINATOR_LOAD_IN_PROGRESS);
  expect(await topicsOf(member)).toEqual(['orders']);
});

test('the members of a group share their matches, and only a new topic is tested again', async () => {
  const { member, admin } = await begin();
  const tested = vi.spyOn(RE2JS.prototype, 'testExact');
  onTestFinished(() => tested.mockRestore());
  const first = await member('a', only('ord.*')).settle();
  await member('b', only('ord.*')).settle();
  await admin.createTopic({ name: 'other' });
  await first.settle();
  expect(tested.mock.calls).toEqual([['orders'], ['other']]);
});

test.each([
  ['orders-tue', 0],
  ['orders-mon', CODES.FENCED_MEMBER_EPOCH],
])('a member that loses the topic orders-mon and gains %s gets the code %i', async (name, code) => {
  const { member, admin } = await begin();
  await admin.createTopic({ name: 'orders-mon' });
  const first = await member('a', only('orders.*')).settle();
  await first.settle();
  await admin.deleteTopic('orders-mon');
  await admin.createTopic({ name });
  await sleep(1_000);
  expect(await first.beat()).toBe(code);
});

/** Lets the next match wait, as if behind the patterns of other groups. */
function delayNextMatch(delayMs: number): void {
  const { update } = TopicMatch.prototype;
  const spy = vi.spyOn(TopicMatch.prototype, 'update');
  onTestFinished(() => spy.mockRestore());
  spy.mockImplementationOnce(function (this: TopicMatch, ...args) {
    return sleep(delayMs).then(() => update.apply(this, args));
  });
}

test('a member rebalances with its earlier topics while a new topic waits to be matched', async () => {
  const { member, admin } = await begin();
  const first = await member('a', only('ord.*')).settle();
  delayNextMatch(30_000);
  await admin.createTopic({ name: 'ordinals' });
  const second = await member('b').settle();
  await first.settle();
  expect([first.partitions, (await second.settle()).partitions]).toEqual([[0], [1]]);
  await sleep(30_000);
  expect(await topicsOf(first)).toContain('ordinals');
});

test('a member keeps its session and its partitions until a new coordinator has matched its pattern', async () => {
  const cluster = await SharedCluster.start(1);
  const scene = await sceneOf(cluster.client.admin, cluster.connect('n1'), () => '');
  const member = await scene.member('a', only('ord.*')).settle();
  const { epoch } = member;
  await cluster.kill('n1');
  await cluster.startNode('n1');
  member.wire = cluster.connect('n1');
  await coordinates(member.wire, 'billing');
  delayNextMatch(60_000);
  for (let left = 6; left > 0; left -= 1) {
    expect(await member.confirm()).toBe(CODES.COORDINATOR_LOAD_IN_PROGRESS);
    await sleep(10_000);
  }
  expect([await member.confirm(), member.epoch, member.partitions]).toEqual([0, epoch, [0, 1]]);
});

test("a static member's partitions wait for the pattern of its successor, which is offered none meanwhile", async () => {
  const scene = await begin();
  const [first, second] = await pair(scene, { instanceId: 'pod' });
  expect(await first.beat({ memberEpoch: -2, instanceId: 'pod' })).toBe(0);
  delayNextMatch(10_000);
  const successor = scene.member('c', { instanceId: 'pod', ...only('ord.*') });
  expect([await successor.confirm(), successor.partitions]).toEqual([0, []]);
  expect((await second.settle()).partitions).toEqual([1]);
  await sleep(10_000);
  expect((await successor.settle()).partitions).toEqual([0]);
});

function catalogOf(count: number): KnownTopics {
  const all = Array.from({ length: count }, (_, at) => ({ id: at + 1, name: `${'a'.repeat(190)}-${at}` }));
  return { version: 1, all: () => all } as unknown as KnownTopics;
}

/** @returns how many topics match, and how often the matcher has yielded to the event loop. */
async function matchAmong(count: number, pattern: string, isNeeded = true): Promise<readonly unknown[]> {
  let turns = 0;
  const nextTick = async () => {
    turns += 1;
  };
  const match = new TopicMatch(pattern, CALLER);
  await match.update({ topics: catalogOf(count), matcher, nextTick }, () => isNeeded);
  return [match.topicIds?.length, turns];
}

test('a pattern that backtracks exponentially takes linear time, in many turns', async () => {
  const [matches, turns] = await matchAmong(2_000, '(a+)+b|(a*)*-7');
  expect(matches).toBe(1);
  expect(turns).toBeGreaterThan(10);
});

test('one pattern is matched at a time, and none that is no longer needed', async () => {
  const tested = vi.spyOn(RE2JS.prototype, 'testExact');
  onTestFinished(() => tested.mockRestore());
  await Promise.all([matchAmong(500, 'a+-1'), matchAmong(500, 'a+-2', false), matchAmong(500, 'a+-3')]);
  const patterns = tested.mock.contexts.map((each) => (each as RE2JS).pattern());
  expect(patterns).toEqual(['a+-1', 'a+-3'].flatMap((pattern) => Array(500).fill(pattern)));
});

test.each([
  ['a'.repeat(4_097), 1, 'at most 4096 characters'],
  ['a{1000}'.repeat(5), 1, 'at most 4096 characters'],
  ['(abcdefgh){1,999}', 1, 'at most 4096 characters'],
  ['(abcdefgh)\\Q\\E{999,}', 1, 'at most 4096 characters'],
  ['(?i)[B-\\x{1E942}]', 1, 'only printable ASCII'],
  ['a{1000}', 10_000, 'too large for 10000 topics'],
  ['(a)\\1', 0, 'invalid escape sequence'],
])('the costly or invalid pattern %# is refused', async (pattern, count, advice) => {
  const checked = expectPattern(pattern, catalogOf(count), CALLER);
  await expect(checked).rejects.toMatchObject({ advice: expect.stringContaining(advice) });
});
