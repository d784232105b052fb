/** The procedures of docs/growing.md: real processes, from the command line. */
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { connect, utf8 } from '../../src/client/index.ts';
import { logdriveOk } from '../support/command.ts';
import { eventually } from '../support/eventually.ts';
import { freePorts } from '../support/free-ports.ts';
import { HANG_MS } from '../support/real-time.ts';
import { TestCluster } from './support/test-cluster.ts';
import { TestNode } from './support/test-node.ts';

const PARTITIONS = 12;

/** An empty node that knows the addresses of the founders. */
async function newcomer(cluster: TestCluster, id: string): Promise<TestNode> {
  const [clientPort, peerPort] = (await freePorts(2)) as [number, number];
  const peers = [...cluster.nodes, { id, peerPort }].map((node) => `${node.id}=127.0.0.1:${node.peerPort}`).join(',');
  return new TestNode({ id, dataDir: join(cluster.dir, id), clientPort, peerPort, peers });
}

test('one node becomes three, and the others then restore its lost catalog', async () => {
  await using cluster = await TestCluster.create({ start: false });
  const [first, ...added] = cluster.nodes as [TestNode, TestNode, TestNode];
  const { id, dataDir, clientPort, peerPort } = first;
  const run = (...words: string[]): ReturnType<typeof logdriveOk> => logdriveOk([...words, '-s', first.address]);
  const alone = new TestNode({ id, dataDir, clientPort, peerPort, peers: '' });
  try {
    alone.start();
    await alone.ready();
    await run('topic', 'create', 'orders');
  } finally {
    await alone.kill();
  }
  first.start();
  await first.ready();
  await using client = await connect(first.address, { requestTimeoutMs: HANG_MS });
  const orders = client.topic('orders', utf8);
  await orders.append({ value: 'alone' });
  for (const node of added) {
    node.start();
    await eventually(async () => node.log.includes('node started'), { what: `${node.id} to run` });
    await run('cluster', 'add', node.id, '--peer-address', `127.0.0.1:${node.peerPort}`);
  }
  const states = async (): Promise<string> => (await client.admin.cluster()).nodes.map(({ state }) => state).join();
  await eventually(async () => (await states()) === 'member,member,member', { what: 'three members' });
  await run('topic', 'replicas', 'orders', '3');
  await run('cluster', 'balance', '--wait');
  expect((await client.admin.describeTopic('orders')).partitions[0]!.replicas).toHaveLength(3);
  await first.kill();
  await rm(join(dataDir, 'logs/0000000000/hard-state'));
  first.start();
  await eventually(async () => first.log.includes('a replica has rejoined'), { what: 'the catalog to rejoin' });
  await first.ready();
  expect(await orders.append({ value: 'together' })).toMatchObject({ offset: 1 });
});

test('three nodes become six under load: all get their share, no append fails, and no record is lost', async () => {
  await using cluster = await TestCluster.create();
  await using client = await connect(cluster.servers, { requestTimeoutMs: HANG_MS });
  const { admin } = client;
  const run = (...words: string[]): ReturnType<typeof logdriveOk> => logdriveOk([...words, '-s', cluster.servers]);
  await admin.ensureTopic({ name: 'orders', partitions: PARTITIONS });
  const topic = client.topic('orders', utf8);
  const producer = topic.producer();
  const acked: string[] = [];
  const errors: unknown[] = [];
  let sent = 0;
  const send = async (): Promise<void> => {
    const key = `k${sent++}`;
    await producer.send({ key, value: key.padEnd(500) }).then(
      ({ partition, offset }) => acked.push(`${partition}/${offset} ${key}`),
      (error: unknown) => errors.push(error),
    );
  };
  await Promise.all(Array.from({ length: 2_000 }, send));
  let isOver = false;
  const writers = Array.from({ length: 3 }, async () => {
    for (; !isOver; await new Promise((resolve) => setTimeout(resolve, 20))) await send();
  });
  const newcomers: TestNode[] = [];
  try {
    for (const id of ['n4', 'n5', 'n6']) {
      const node = await newcomer(cluster, id);
      newcomers.push(node);
      node.start();
      await eventually(async () => node.log.includes('node started'), { what: `${id} to run` });
      const { stderr } = await run('cluster', 'add', id, '--peer-address', `127.0.0.1:${node.peerPort}`);
      expect(stderr).toContain('logdrive cluster balance');
      const isMember = async (): Promise<boolean> =>
        (await admin.cluster()).nodes.some((member) => member.id === id && member.state === 'member');
      await eventually(isMember, { what: `${id} to be a member` });
    }
    expect(String((await run('cluster', 'info')).stdout)).toMatch(/has 12 replicas and n\d has 0: run/);
    const ackedBefore = acked.length;
    await run('cluster', 'balance', '--wait');
    expect(acked.length).toBeGreaterThan(ackedBefore);
    const shares = async (): Promise<string> => {
      const { partitions } = await admin.describeTopic('orders');
      const shareOf = ({ id }: TestNode): string => {
        const held = partitions.filter(({ replicas }) => replicas.includes(id));
        return `${held.length}:${held.filter(({ leader }) => leader === id).length}`;
      };
      return [...cluster.nodes, ...newcomers].map(shareOf).join(' ');
    };
    await expect.poll(shares, { interval: 200 }).toBe('6:2 6:2 6:2 6:2 6:2 6:2');
    isOver = true;
    await Promise.all(writers);
    expect(errors).toEqual([]);
    const stored: string[] = [];
    for await (const { partition, offset, key } of topic.subscribe({
      from: 'earliest',
      to: 'tail',
      level: 'linearizable',
    })) {
      stored.push(`${partition}/${offset} ${key}`);
    }
    expect(stored.sort()).toEqual(acked.sort());
    expect(await admin.planBalance()).toMatchObject({ moves: 0, leaderChanges: 0 });
  } finally {
    isOver = true;
    await Promise.all(newcomers.map((node) => node.kill()));
  }
});
