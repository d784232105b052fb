/** The assignor `range`. test/kafka/oracle compares its assignments with Kafka's. */
// @module-tag slow
import { expect, test } from 'vitest';
import type { Client } from '../../../../src/index.ts';
import { SharedCluster, sleep } from '../shared-port/cluster.ts';
import { coordinates } from '../support/connect.ts';
import type { Member } from '../support/member.ts';
import { begin, described, PORTS, sceneOf } from './scene.ts';

const BOTH = { subscribedTopicNames: ['left', 'right'] };
const RANGE = { ...BOTH, serverAssignor: 'range' };

/** `uniform` gives each of two members three of these partitions. */
async function createTopics(admin: Client['admin']): Promise<void> {
  for (const name of BOTH.subscribedTopicNames) await admin.createTopic({ name, partitions: 3 });
}

/** @returns the partitions of each member, sorted across topics. */
async function settled(...members: readonly Member[]): Promise<string[]> {
  for (const member of [...members, ...members, ...members]) await member.settle();
  return members.map(({ partitions }) => partitions.join(''));
}

test.each(PORTS)('on the %s port, a group uses range while one of its members asks for it', async (port) => {
  const { member, admin, wire } = await begin(port);
  await createTopics(admin);
  const [first, second] = [member('b', BOTH), member('a', RANGE)];
  expect(await settled(first, second)).toEqual(['22', '0011']);
  expect(await described(wire)).toMatchObject({ assignorName: 'range', groupState: 'Stable' });
  second.fields.serverAssignor = 'uniform';
  expect((await settled(first, second)).map(({ length }) => length)).toEqual([3, 3]);
  expect(await described(wire)).toMatchObject({ assignorName: 'uniform' });
});

test('a member keeps its assignor when it changes its subscription', async () => {
  const { member, admin } = await begin();
  await createTopics(admin);
  const [first, second] = [member('a', { ...RANGE, subscribedTopicNames: ['left'] }), member('b', BOTH)];
  await settled(first, second);
  Object.assign(first.fields, BOTH, { serverAssignor: null });
  expect(await settled(first, second)).toEqual(['0011', '22']);
});

test('neither a new coordinator nor the restart of a static member moves a partition', async () => {
  const cluster = await SharedCluster.start(1);
  const { member, admin } = await sceneOf(cluster.client.admin, cluster.connect('n1'), () => '');
  await createTopics(admin);
  const [first, second] = [member('z', { ...RANGE, instanceId: 'one' }), member('b', BOTH)];
  expect(await settled(first, second)).toEqual(['0011', '22']);
  const { epoch } = second;
  await first.beat({ memberEpoch: -2 });
  await cluster.kill('n1');
  await cluster.startNode('n1');
  const successor = member('y', { ...RANGE, instanceId: 'one' });
  successor.wire = cluster.connect('n1');
  second.wire = successor.wire;
  await coordinates(second.wire, 'billing');
  await sleep(3_000);
  expect([...(await settled(successor, second)), second.epoch]).toEqual(['0011', '22', epoch]);
});
