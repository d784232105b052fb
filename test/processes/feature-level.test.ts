/**
 * Features that the released version does not know: refused, with its name, while a node of that version is a member,
 * and there once every node is upgraded. Producers continue meanwhile.
 */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { type Admin, type Client, connect, utf8 } from '../../src/client/index.ts';
import { eventually } from '../support/eventually.ts';
import { hasReleased, Released } from '../support/released.ts';
import { TestCluster } from './support/test-cluster.ts';

describe.runIf(hasReleased)('features that need a level, while a cluster is upgraded', () => {
  let released: Released;
  let cluster: TestCluster;
  let client: Client;

  beforeAll(async () => {
    released = await Released.build();
    cluster = await TestCluster.create({ start: false });
    for (const node of cluster.nodes) node.start({ executable: released.executable });
    await cluster.start();
    client = await connect(cluster.servers.split(','));
  });

  afterAll(async () => {
    await client?.close();
    await cluster?.[Symbol.asyncDispose]();
  });

  test('waits for the last old node, loses nothing, and shuts the old version out', async () => {
    const [n1, n2, n3] = cluster.nodes as [TestCluster['nodes'][0], TestCluster['nodes'][0], TestCluster['nodes'][0]];
    await client.admin.createTopic({ name: 't' });
    const topic = client.topic('t', utf8);
    const acked: string[] = [];
    let isDone = false;
    const load = (async () => {
      for (let at = 0; !isDone; at += 1) {
        await topic.append({ value: `value ${at}` });
        acked.push(`value ${at}`);
      }
    })();
    const upgrade = async (node: typeof n1, executable?: string): Promise<void> => {
      expect((await node.drain()).code).toBe(0);
      node.start(executable === undefined ? {} : { executable });
    };
    const run = async (operation: (admin: Admin) => Promise<unknown>): Promise<string> => {
      // Sent to an upgraded node: the old one does not know the operations at all.
      await using direct = await connect(n1.address, { discover: false });
      return await operation(direct.admin).then(
        () => 'done',
        (error) => `${error.code}: ${error.message}`,
      );
    };
    const grow = (admin: Admin): Promise<void> => admin.setPartitions('t', 3);
    const save = (admin: Admin): Promise<void> => admin.savePositions('g', [{ topic: 't', partition: 0, next: 1 }]);
    const queue = (admin: Admin): Promise<unknown> => admin.ensureQueue({ topic: 't', name: 'q' });
    const streams = (admin: Admin): Promise<void> => admin.enableStreams('t');
    const user = (admin: Admin): Promise<unknown> => admin.setUser({ name: 'alice', admin: true });
    const level = async (): Promise<unknown> =>
      ((await n1.get('/v1/cluster')) as { featureLevel: number }).featureLevel;
    for (const node of [n1, n2]) {
      await upgrade(node);
      await node.ready();
    }
    // A node that is ready may not be connected to each other one yet.
    const isConnected = async (): Promise<boolean> => !(await run(grow)).includes('cannot be reached');
    await eventually(isConnected, { what: 'all nodes to be connected' });
    for (const operation of [grow, save, queue, user, streams]) {
      expect(await run(operation)).toMatch(/^UNSUPPORTED: .* missing on n3 \(version 0\.1\.0\)/);
    }
    expect((await client.admin.describeTopic('t')).partitions).toHaveLength(1);
    // The queue would have a topic for its dead letters.
    expect(await n1.get('/v1/topics')).toMatchObject({ topics: [{ name: 't' }] });
    expect(await n1.get('/v1/topics/t/queues')).toEqual({ queues: [] });
    expect(await n1.get('/v1/access/users')).toMatchObject({ users: [] });
    await upgrade(n3);
    await n3.ready();
    // Reading needs nothing new, so the old version could still be put back.
    expect(await run((admin) => admin.describeGroup('g'))).toMatch(/^GROUP_NOT_FOUND/);
    expect(await level()).toBe(0);
    const grown = async (): Promise<string | false> => {
      const result = await run(grow);
      return !result.includes('cannot be reached') && result;
    };
    expect(await eventually(grown, { what: 'n3 to be connected' })).toBe('done');
    expect(await run(save)).toBe('done');
    expect(await level()).toBe(2);
    expect(await run(user)).toBe('done');
    expect(await level()).toBe(4);
    expect(await run((admin) => admin.createTopic({ name: 'chats', streams: true }))).toBe('done');
    expect(await level()).toBe(5);
    expect(await run(queue)).toBe('done');
    expect(await level()).toBe(7);
    expect(await run(streams)).toBe('done');
    expect(await level()).toBe(10);
    // The catalogs of the other nodes may lag behind that of n1.
    await expect.poll(() => n3.get('/v1/access/users')).toMatchObject({ users: [{ name: 'alice' }] });
    expect((await client.admin.describeGroup('g')).partitions).toMatchObject([{ topic: 't', next: 1 }]);
    await expect.poll(async () => (await client.admin.describeTopic('t')).partitions).toHaveLength(3);

    await upgrade(n3, released.executable);
    await eventually(() => n1.log.includes('supports feature level 0') || undefined, { what: 'n3 to be refused' });
    await n3.kill();
    n3.start();
    await n3.ready();
    isDone = true;
    await load;
    const found = new Set<string>();
    for await (const { value } of topic.subscribe({ from: 'earliest', to: 'tail' })) found.add(value);
    expect(acked.length).toBeGreaterThan(10);
    expect(acked.filter((value) => !found.has(value))).toEqual([]);
    // Each replacement waits for connections to end and for elections.
  });
});
