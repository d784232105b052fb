/** Static members and cooperative assignors. No session ends during a test, so none of them can wait for that. */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import type { Properties } from '../../../bench/kafka/apache-kafka.ts';
import { utf8 } from '../../../src/client/index.ts';
import { ListenerCluster } from '../support/listener-cluster.ts';
import type { Program } from '../support/program.ts';
import { driverOf, HAS_CLIENTS, LASTING_MEMBER, MAIN_CLIENTS, nameOf, partitionsOf, untilShared } from './drivers.ts';

const PARTITIONS = 4;

describe.skipIf(!HAS_CLIENTS).for(MAIN_CLIENTS)('%s', (client) => {
  let cluster: ListenerCluster;

  beforeAll(async () => {
    cluster = await ListenerCluster.start({ nodes: 1 });
  });
  afterAll(() => cluster?.[Symbol.asyncDispose]());

  async function join(topic: string, settings: Properties): Promise<Program> {
    await cluster.client.admin.ensureTopic({ name: topic, partitions: PARTITIONS });
    const member = driverOf(client, cluster)('consume', topic, { 'group.id': topic, ...LASTING_MEMBER, ...settings });
    await member.until('its partitions', () => partitionsOf(member).length > 0);
    return member;
  }

  /** Appends to every partition, and expects each member to read its own and to commit. */
  async function expectWorking(topic: string, value: string, members: readonly Program[]): Promise<void> {
    for (let partition = 0; partition < PARTITIONS; partition++) {
      await cluster.client.topic(topic, utf8).append({ partition, key: 'key', value });
    }
    const readBy = (member: Program): string[] =>
      member.events('record').flatMap((line) => (line.endsWith(value) ? line.split(' ', 1) : []));
    await members[0]!.until('the records and their commits', async () => {
      const { partitions } = await cluster.client.admin.describeGroup(topic);
      const committed = partitions.filter(({ lag }) => lag === 0);
      return committed.length === PARTITIONS && members.flatMap(readBy).length >= PARTITIONS;
    });
    expect(members.map((member) => readBy(member).sort())).toEqual(members.map(partitionsOf));
  }

  test.for(['leader', 'follower'])('a static %s that is killed returns without a rebalance', async (role) => {
    const topic = nameOf('static', role);
    const leader = await join(topic, { 'group.instance.id': 'leader' });
    const follower = await join(topic, { 'group.instance.id': 'follower' });
    await untilShared([leader, follower], PARTITIONS);
    await expectWorking(topic, 'before', [leader, follower]);
    const [killed, staying] = role === 'leader' ? [leader, follower] : [follower, leader];
    const revoked = staying.events('revoked');

    await killed.kill();
    const returned = await join(topic, { 'group.instance.id': role });
    await expectWorking(topic, 'after', [returned, staying]);

    expect(partitionsOf(returned)).toEqual(partitionsOf(killed));
    expect(returned.events('record')).toHaveLength(PARTITIONS / 2);
    expect(staying.events('revoked')).toEqual(revoked);
  });

  test('a static member fences a running one with the same id', async () => {
    const first = await join('fenced', { 'group.instance.id': 'twin' });
    const second = await join('fenced', { 'group.instance.id': 'twin' });
    expect(await first.failure()).toMatch(/FencedInstanceIdException|Static consumer fenced/);
    await expectWorking('fenced', 'after', [second]);
  });

  test('a cooperative assignor revokes only the partitions that move', async () => {
    const assignor =
      client === 'Java' ? 'org.apache.kafka.clients.consumer.CooperativeStickyAssignor' : 'cooperative-sticky';
    const first = await join('cooperative', { 'partition.assignment.strategy': assignor });
    await expectWorking('cooperative', 'alone', [first]);
    const second = await join('cooperative', { 'partition.assignment.strategy': assignor });
    await untilShared([first, second], PARTITIONS);
    await expectWorking('cooperative', 'shared', [first, second]);
    const moved = partitionsOf(second);

    await second.finish();
    await untilShared([first], PARTITIONS);
    await expectWorking('cooperative', 'again', [first]);

    expect(first.events('revoked').join().split(',').sort()).toEqual(moved);
    expect([first, second].flatMap((member) => member.events('record'))).toHaveLength(3 * PARTITIONS);
  });
});
