/** Real clients with `group.protocol=consumer` (KIP-848). A session is fixed, so a pause of 45 s fails a test. */
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import type { Properties } from '../../../bench/kafka/apache-kafka.ts';
import { utf8 } from '../../../src/client/index.ts';
import { connectTo, joinAlone } from '../../server/kafka/support/connect.ts';
import { freePorts } from '../../support/free-ports.ts';
import { startBalancer } from '../support/balancer.ts';
import { ListenerCluster } from '../support/listener-cluster.ts';
import type { Program } from '../support/program.ts';
import {
  CONSUMER_PROTOCOL_CLIENTS as CLIENTS,
  type ClientName,
  driverOf,
  HAS_CLIENTS,
  MAIN_CLIENTS,
  nameOf,
  partitionsOf,
  printed,
  untilShared,
} from './drivers.ts';

const SETTINGS: Properties = { 'group.protocol': 'consumer', 'auto.commit.interval.ms': 300 };

test.skipIf(!HAS_CLIENTS).for(['ordinary', 'shared'])(
  'on the %s port, the crash of a coordinator moves no partition, and that of a member loses no record',
  async (port) => {
    const partitions = 2 * CLIENTS.length;
    // Without a load balancer, the reconnect backoffs of librdkafka can add up to more than its session.
    const advertise = port === 'shared' ? `127.0.0.1:${(await freePorts(1))[0]}` : undefined;
    await using cluster = await ListenerCluster.start({ nodes: 3, ...(advertise && { shared: { advertise } }) });
    if (advertise !== undefined) await startBalancer(cluster, advertise);
    const target = { bootstrap: advertise ?? cluster.bootstrap, dir: cluster.dir };
    const { admin } = cluster.client;
    await admin.ensureTopic({ name: 'orders', partitions });
    const join = (): Program[] =>
      CLIENTS.map((client) => driverOf(client, target)('consume', 'orders', { 'group.id': 'billing', ...SETTINGS }));
    const members = join();
    const consumed = (): string[] => members.flatMap((member) => member.events('record'));
    let sent = 0;
    const send = async (): Promise<void> => {
      for (const end = sent + 5 * partitions; sent < end; sent++) {
        await sleep(10);
        await cluster.client.topic('orders', utf8).append({ partition: sent % partitions, key: `${sent}`, value: 'v' });
      }
    };
    const isRead = (): boolean => new Set(consumed()).size === sent;
    /** A new coordinator shows the process of a member once it has had a full heartbeat. */
    const areKnown = async (): Promise<boolean> => {
      const { consumers } = await admin.run('describeGroupDetails', { group: 'billing' });
      return consumers.every(({ process }) => process !== undefined);
    };
    await untilShared(members, partitions);
    const changes = (): string[][] => members.map((member) => member.lines.filter((line) => /^\w+ [\d,]+$/.test(line)));
    const before = changes();

    for (const node of cluster.nodes) {
      await Promise.all([send(), sleep(100).then(() => node.kill())]);
      await members[0]!.until('the records and the heartbeats', async () => isRead() && (await areKnown()));
      await cluster.startNode(node);
    }
    expect(changes()).toEqual(before);

    const [killed, successors] = [[...members], join()];
    members.push(...successors);
    await Promise.all([send(), untilShared(members, partitions)]);
    await send();
    await members[0]!.until('the records', isRead);
    expect(consumed().sort()).toEqual((await cluster.read('orders')).map(printed).sort());

    await Promise.all([send(), ...killed.map((member) => sleep(100).then(() => member.kill()))]);
    await untilShared(successors, partitions);
    await send();
    await successors[0]!.until('the records', isRead);
    for (const member of successors) await member.finish();
    expect(new Set(consumed())).toEqual(new Set((await cluster.read('orders')).map(printed)));
    const group = await admin.describeGroup('billing');
    expect([group.consumers, group.partitions.map(({ lag }) => lag)]).toEqual([[], Array(partitions).fill(0)]);
  },
);

describe.skipIf(!HAS_CLIENTS)('one node', () => {
  let cluster: ListenerCluster;

  beforeAll(async () => {
    cluster = await ListenerCluster.start({ nodes: 1 });
  });
  afterAll(() => cluster?.[Symbol.asyncDispose]());

  function consume(client: ClientName, topic: string, settings: Properties = {}): Program {
    return driverOf(client, cluster)('consume', topic, { 'group.id': nameOf(topic), ...SETTINGS, ...settings });
  }

  test.for(CLIENTS)('%s reads a topic that appears and matches its pattern', async (client) => {
    const prefix = nameOf('pattern', client);
    const add = async (name: string): Promise<void> => {
      await cluster.client.admin.ensureTopic({ name });
      await cluster.client.topic(name, utf8).append({ key: 'key', value: name });
    };
    await add(`${prefix}-1`);
    const member = consume(client, `^${prefix}-[0-9]+$`);
    await member.until('the first record', () => member.events('record').length === 1);
    for (const name of [`${prefix}-x`, `${prefix}-2`]) await add(name);
    await member.until('the second record', () => member.events('record').length === 2);
    expect(member.events('record')).toEqual([`0 0 key ${prefix}-1`, `0 0 key ${prefix}-2`]);
  });

  test.for(CLIENTS)('a static member of %s restarts without a rebalance', async (client) => {
    const topic = nameOf('static', client);
    await cluster.client.admin.ensureTopic({ name: topic, partitions: 4 });
    const join = (instance: string): Program => consume(client, topic, { 'group.instance.id': instance });
    const [first, staying] = [join('one'), join('two')];
    await untilShared([first, staying], 4);
    const [owned, events] = [partitionsOf(first), [...staying.lines]];
    await first.finish();
    const returned = join('one');
    await untilShared([staying, returned], 4);
    expect([partitionsOf(returned), staying.lines]).toEqual([owned, events]);
  });

  test.for(CLIENTS)(
    'with the assignor range, a member of %s gets the same partitions of two topics',
    async (client) => {
      const { admin } = cluster.client;
      const prefix = nameOf('range', client);
      for (const name of [`${prefix}-1`, `${prefix}-2`]) await admin.ensureTopic({ name, partitions: 3 });
      const settings = { 'group.id': prefix, 'group.remote.assignor': 'range' };
      const members = [0, 1].map(() => consume(client, `^${prefix}-[0-9]+$`, settings));
      const shares = (): string[] => members.map((member) => partitionsOf(member).join()).sort();
      await members[1]!.until('two ranges', () => shares().join(' ') === '0,1 2');
      const { partitions } = await admin.describeGroup(prefix);
      expect(new Set(partitions.map(({ partition, owner }) => `${partition} ${owner}`)).size).toBe(3);
    },
  );

  test.for(MAIN_CLIENTS)('%s fails with a used instance, an unknown assignor, or a classic group', async (client) => {
    const topic = nameOf('refused', client);
    await cluster.client.admin.ensureTopic({ name: topic });
    await untilShared([consume(client, topic, { 'group.instance.id': 'twin' })], 1);
    expect(await consume(client, topic, { 'group.instance.id': 'twin' }).failure()).toMatch(/instance.?id/i);
    expect(await consume(client, topic, { 'group.remote.assignor': 'other' }).failure()).toMatch(/assignor/i);
    await joinAlone(await connectTo(cluster.bootstrap), `${topic}-classic`, topic);
    expect(await consume(client, topic, { 'group.id': `${topic}-classic` }).failure()).toMatch(/inconsistent/i);
  });

  test('@platformatic/kafka reads and commits', async () => {
    const { admin } = cluster.client;
    await admin.ensureTopic({ name: 'platformatic' });
    await cluster.client.topic('platformatic', utf8).append({ key: 'key', value: 'v' });
    // With automatic commits, this client ignores the last commit of its driver.
    const member = consume('@platformatic/kafka', 'platformatic', { 'auto.commit.interval.ms': 0 });
    await member.until('the record', () => member.events('record').length === 1);
    await member.finish();
    expect((await admin.describeGroup('platformatic')).partitions).toMatchObject([{ next: 1 }]);
  });
});
