/** Whether nodes can be stopped, and the warning of a node that stops anyway. */
// @module-tag slow
import { afterEach, describe, expect, test } from 'vitest';
import type { ReplicaState } from '../../src/broker/replicas/calls.ts';
import { checkStop } from '../../src/broker/replicas/stop-check.ts';
import { failure } from './support/clients.ts';
import { crashAll } from './support/endings.ts';
import { Growing } from './support/growth.ts';
import { OPTIONS, threeNodes } from './support/slow-link.ts';

afterEach(crashAll);

const YES = { canStop: true, atRisk: [], atRiskCount: 0, singleReplicaTopics: [] };

async function reasons(cluster: Growing, ...nodes: string[]): Promise<Record<string, string>> {
  const { atRisk, canStop } = await cluster.run('canStop', { nodes });
  expect(canStop).toBe(atRisk.length === 0);
  return Object.fromEntries(atRisk.map(({ topic = 'catalog', reason }) => [topic, reason]));
}

async function warningsAtStop(cluster: Growing, id: string) {
  await cluster.wait(cluster.node(id).broker!.drain());
  return cluster.node(id).lines.filter(({ message }) => message.includes('can-stop'));
}

test('any one node of a healthy cluster can stop, also under a steady load', async () => {
  const scene = await threeNodes();
  const { cluster } = scene;
  for (const id of cluster.nodes.keys()) expect(await cluster.run('canStop', { nodes: [id] }, id)).toEqual(YES);
  // The follower is never level with its leader, but it keeps up.
  scene.bytesPerSecond.set('n3', 500_000);
  await scene.appendLarge(3);
  const check = cluster.broker('n1').run('canStop', { nodes: ['n2'] });
  for (let i = 0; i < 6; i++) {
    await scene.appendLarge(1);
    await cluster.time.advance(190);
  }
  expect(await cluster.wait(check)).toEqual(YES);
  expect(await warningsAtStop(cluster, 'n2')).toEqual([]);
});

test('only the lagging node can stop, until it has caught up', async () => {
  const scene = await threeNodes(2);
  const { cluster } = scene;
  scene.bytesPerSecond.set('n3', 100_000);
  await scene.appendLarge(10);
  expect(await cluster.run('canStop', { nodes: ['n1'] }, 'n3')).toEqual({
    ...YES,
    canStop: false,
    atRisk: [{ topic: 't', partition: 0, reason: 'n1 would be stopped, and n3 is behind.', isLasting: false }],
    atRiskCount: 1,
  });
  expect(await reasons(cluster, 'n3')).toEqual({});
  await cluster.time.advance(10_000);
  expect(await reasons(cluster, 'n1')).toEqual({});
});

test('a node that stops while another one lags, or is down, logs a warning', async () => {
  const scene = await threeNodes();
  scene.bytesPerSecond.set('n3', 100_000);
  await scene.appendLarge(10);
  await scene.cluster.time.advance(1_500);
  expect(await warningsAtStop(scene.cluster, 'n3')).toEqual([]);
  const lagging = { level: 'warn', fields: { partitions: 1, example: 'partition 0 of t' } };
  expect(await warningsAtStop(scene.cluster, 'n2')).toMatchObject([lagging]);
  await scene.cluster.stop('n2');
  await scene.cluster.time.advance(100);
  expect((await warningsAtStop(scene.cluster, 'n1'))[0]?.fields).toMatchObject({ example: 'the catalog' });
});

test.each<[string, (cluster: Growing) => unknown]>([
  ['does not answer', (cluster) => cluster.crash('n3')],
  ['does not answer', (cluster) => cluster.pause('n3', 60_000)],
  ['is shutting down', (cluster) => cluster.wait(cluster.node('n3').broker!.drain())],
  [
    'has a full disk',
    async (cluster) => {
      cluster.setFull('n3', true);
      await cluster.time.advance(10_000);
    },
  ],
])('an idle replica does not count if its node %s (%#)', async (fault, cause) => {
  const space = { warnBelowBytes: 2, warnBelowPercent: 2, rejectBelowBytes: 1, rejectBelowPercent: 1 };
  const cluster = await Growing.of(3, { replicas: 3 }, () => ({ ...OPTIONS, space }));
  await cluster.run('transferLeader', { topic: 't', partition: 0, to: 'n1' });
  await cluster.time.advance(5_000);
  await cause(cluster);
  expect((await reasons(cluster, 'n2')).t).toBe(`n2 would be stopped, and n3 ${fault}.`);
  if (fault === 'has a full disk') expect(await warningsAtStop(cluster, 'n2')).toHaveLength(1);
});

test('five nodes can spare two, unless a topic has three replicas; single replicas are listed separately', async () => {
  const cluster = await Growing.of(5, { replicas: 5 });
  await cluster.createTopic('lone', { replicas: 1 });
  const [[holder]] = (await cluster.replicas('lone')) as [[string]];
  const other = holder === 'n2' ? 'n3' : 'n2';
  expect(await cluster.run('canStop', { nodes: [holder, other] })).toEqual({ ...YES, singleReplicaTopics: ['lone'] });
  expect(await cluster.run('canStop', { nodes: [other] })).toEqual(YES);
  await cluster.createTopic('three', { replicas: 3 });
  const [[a, b]] = (await cluster.replicas('three')) as [[string, string]];
  expect((await cluster.run('canStop', { nodes: [a, b] })).atRisk).toEqual([
    { topic: 'three', partition: 0, reason: 'Only 1 of its 3 replicas would remain.', isLasting: true },
  ]);
});

test('the only node of a cluster cannot stop, and logs no warning', async () => {
  const cluster = await Growing.of(1, {});
  expect(await cluster.run('canStop', { nodes: ['n1'] })).toMatchObject({
    canStop: false,
    atRisk: [{ isLasting: true }],
    singleReplicaTopics: ['t'],
  });
  expect(await warningsAtStop(cluster, 'n1')).toEqual([]);
});

test('a node cannot stop while the link between the others is down', async () => {
  const { cluster } = await threeNodes();
  cluster.cut.add('n2>n3');
  cluster.disconnect('n2', 'n3');
  await cluster.time.advance(10_000);
  expect((await reasons(cluster, 'n1')).t).toBe('n1 would be stopped, and links are down among n2, n3.');
  expect(await reasons(cluster, 'n3')).toEqual({});
});

test('a node that is cut off says no', async () => {
  const { cluster } = await threeNodes();
  for (const id of ['n2', 'n3']) cluster.cut.add(`${id}>n1`).add(`n1>${id}`);
  expect(Object.keys(await reasons(cluster, 'n3'))).toEqual(['catalog', 't']);
});

test('an unknown node and an empty list are refused', async () => {
  const { cluster } = await threeNodes();
  expect((await failure(cluster.run('canStop', { nodes: ['n1', 'n9'] }))).code).toBe('NODE_NOT_FOUND');
  expect((await failure(cluster.run('canStop', { nodes: [] }))).code).toBe('INVALID');
});

describe('the rule', () => {
  const voters = ['a', 'b', 'c'];
  const group = { groupId: 1, name: { topic: 't', partition: 0 }, replicas: voters, isMoving: false };
  const follower = { groupId: 1, term: 5 };
  const leader = { ...follower, led: { voters, votersOutgoing: [], upToDate: voters } };
  const reasonOf = (states: Record<string, ReplicaState | undefined>) => {
    const all = Object.entries({ a: leader, b: follower, c: follower, ...states });
    const survey = new Map(all.map(([node, state]) => [node, { states: state ? [state] : [], linked: voters }]));
    return checkStop([group], survey, ['b']).atRisk[0]?.reason;
  };

  test.each<[Record<string, ReplicaState | undefined>, string | undefined]>([
    [{}, undefined],
    [{ a: follower }, 'It has no leader that answers.'],
    [{ c: undefined }, 'b would be stopped, and c has a replica that is stopped or not open yet.'],
    [{ c: { ...follower, term: 6 } }, 'b would be stopped, and c is behind.'],
    [{ a: { ...leader, fault: 'has damaged entries' } }, 'a has damaged entries, and b would be stopped.'],
    [
      { a: { ...leader, led: { ...leader.led, votersOutgoing: ['a', 'b', 'd'] } } },
      'b would be stopped, and d does not answer.',
    ],
  ])('%j', (states, reason) => {
    expect(reasonOf(states)).toBe(reason);
  });

  test.each([
    [['a'], false],
    [['a', 'c'], true],
  ])('a leaderless partition that is stopped on %j is a lasting risk: %s', (stopped, isLasting) => {
    const answerOf = (node: string) => ({ states: [], linked: voters, broken: stopped.includes(node) ? [1] : [] });
    const survey = new Map(voters.map((node) => [node, answerOf(node)]));
    expect(checkStop([group], survey, ['b']).atRisk).toMatchObject([{ isLasting }]);
  });
});
