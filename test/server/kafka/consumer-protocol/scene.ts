/** A node that serves the group `billing`, and the topic `orders` with two partitions. */
import { expect } from 'vitest';
import type { BrokerConfig, Client } from '../../../../src/index.ts';
import { SharedCluster, sleep } from '../shared-port/cluster.ts';
import { coordinates, startNode } from '../support/connect.ts';
import { Member } from '../support/member.ts';
import type { Message, Wire } from '../support/wire.ts';

export const PORTS = ['ordinary', 'shared'] as const;

export interface Scene {
  readonly admin: Client['admin'];
  readonly wire: Wire;
  log(): string;
  /** A member that has yet to send a heartbeat. */
  member(id: string, fields?: object): Member;
}

export async function sceneOf(admin: Client['admin'], wire: Wire, log: () => string): Promise<Scene> {
  await admin.deleteTopic('orders');
  await admin.createTopic({ name: 'orders', partitions: 2 });
  await coordinates(wire, 'billing');
  return { admin, wire, log, member: (id, fields) => new Member(wire, id, fields) };
}

/** On the shared port, the node is drained, so it relays every request to the coordinator. */
export async function begin(port: (typeof PORTS)[number] = 'ordinary', config: BrokerConfig = {}): Promise<Scene> {
  if (port === 'ordinary') {
    const { client, connect, log } = await startNode(config);
    return await sceneOf(client.admin, await connect(), log);
  }
  const cluster = await SharedCluster.start(3);
  await cluster.client.admin.run('drainNode', { node: 'n1' });
  const scene = await sceneOf(cluster.client.admin, cluster.connect('n1'), () => cluster.lines.join(''));
  await sleep(3_000);
  return scene;
}

/** Two members with one partition each. */
export async function pair({ member }: Scene, fields: object = {}): Promise<readonly [Member, Member]> {
  const first = await member('a', fields).settle();
  const second = await member('b').settle();
  await first.settle();
  await second.settle();
  expect([first.partitions, second.partitions]).toEqual([[0], [1]]);
  return [first, second];
}

export async function described(wire: Wire, groupId = 'billing'): Promise<Message> {
  return (await wire.ask('ConsumerGroupDescribe', { groupIds: [groupId] })).groups[0];
}
