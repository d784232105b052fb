/** Subscriptions by pattern, which the coordinator matches. */
// @module-tag slow
import { RE2JS } from 're2js';
import { expect, onTestFinished, test, vi } from 'vitest';
import { SerialQueue } from '../../../../src/base/serial-queue.ts';
import type { KnownTopics } from '../../../../src/features/groups/known-topics.ts';
import { matchTopics } from '../../../../src/features/groups/topic-patterns.ts';
import { CODES } from '../../../../src/server/kafka/wire/errors.ts';
import { CALLER } from '../../../features/groups/support/classic.ts';
import { SharedCluster, sleep } from '../shared-port/cluster.ts';
import { coordinates, startNode } from '../support/connect.ts';
import { Member } from '../support/member.ts';
import { begin, described, PORTS, sceneOf } from './scene.ts';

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

test('a member keeps its session while it waits for the patterns of other groups', async () => {
  const { client, connect } = await startNode();
  const member = new Member(await connect(), 'a', only('ord.*'));
  await coordinates(member.wire, 'billing');
  await member.settle();
  const { run } = SerialQueue.prototype;
  const queued = vi.spyOn(SerialQueue.prototype, 'run');
  onTestFinished(() => queued.mockRestore());
  await client.admin.createTopic({ name: 'other' });
  await sleep(1_000);
  queued.mockImplementationOnce(function (this: SerialQueue, task) {
    return sleep(60_000).then(() => run.call(this, task));
  });
  const waiting = member.beat();
  member.wire = await connect();
  for (let left = 5; left > 0; left -= 1) {
    await sleep(10_000);
    expect(await member.beat()).toBe(CODES.COORDINATOR_LOAD_IN_PROGRESS);
  }
  expect([await waiting, member.partitions]).toEqual([0, [0]]);
});

test('a member keeps its session while a new coordinator matches the patterns of other groups', async () => {
  const cluster = await SharedCluster.start(1);
  const scene = await sceneOf(cluster.client.admin, cluster.connect('n1'), () => '');
  const member = await scene.member('a', only('ord.*')).settle();
  await cluster.kill('n1');
  await cluster.startNode('n1');
  member.wire = cluster.connect('n1');
  await coordinates(member.wire, 'billing');
  const { run } = SerialQueue.prototype;
  const queued = vi.spyOn(SerialQueue.prototype, 'run');
  onTestFinished(() => queued.mockRestore());
  queued.mockImplementationOnce(function (this: SerialQueue, task) {
    return sleep(50_000).then(() => run.call(this, task));
  });
  const waiting = member.confirm();
  member.wire = cluster.connect('n1');
  for (let left = 4; left > 0; left -= 1) {
    await sleep(10_000);
    expect(await member.confirm()).toBe(CODES.COORDINATOR_LOAD_IN_PROGRESS);
  }
  expect([await waiting, member.partitions]).toEqual([0, [0, 1]]);
});

/** @returns how many topics match, and how often the matcher has yielded to the event loop. */
async function matchAmong(count: number, pattern: string, caller = CALLER): Promise<readonly number[]> {
  const all = Array.from({ length: count }, (_, at) => ({ id: at + 1, name: `${'a'.repeat(190)}-${at}` }));
  let turns = 0;
  const nextTick = async () => {
    turns += 1;
  };
  const topics = { version: 1, all: () => all } as unknown as KnownTopics;
  const { topicIds } = await matchTopics({ topics, matcher, nextTick }, pattern, caller, () => undefined);
  return [topicIds.length, turns];
}

test('a pattern that backtracks exponentially takes linear time, in many turns', async () => {
  const [matches, turns] = await matchAmong(2_000, '(a+)+b|(a*)*-7');
  expect(matches).toBe(1);
  expect(turns).toBeGreaterThan(10);
});

test('one pattern is matched at a time, and none for a caller that has gone', async () => {
  const tested = vi.spyOn(RE2JS.prototype, 'testExact');
  onTestFinished(() => tested.mockRestore());
  const gone = { ...CALLER, signal: AbortSignal.abort() };
  await Promise.allSettled([matchAmong(500, 'a+-1'), matchAmong(500, 'a+-2', gone), matchAmong(500, 'a+-3')]);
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
  await expect(matchAmong(count, pattern)).rejects.toMatchObject({ advice: expect.stringContaining(advice) });
});
