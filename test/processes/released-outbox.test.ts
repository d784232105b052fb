/** Outboxes with nodes and clients of version 0.3.0. */
import { expect, test } from 'vitest';
import { type Client, connect, utf8 } from '../../src/client/index.ts';
import { eventually } from '../support/eventually.ts';
import { hasReleased, Released } from '../support/released.ts';
import { TestCluster } from './support/test-cluster.ts';

function prepare(client: Client, outbox: string, ref: string) {
  return client.outbox(outbox, { check: () => 'rollback' }).prepare({ topic: 'orders', value: ref }, { ref });
}

async function expectOrders(client: Client, expected: readonly string[]): Promise<void> {
  const read = async (): Promise<string[]> => {
    const { records } = await client.topic('orders', utf8).read({ from: 'earliest', level: 'linearizable' });
    return records.map(({ value }) => value).sort();
  };
  await eventually(async () => (await read()).length >= expected.length, { what: 'all orders' });
  expect(await read()).toEqual([...expected].sort());
}

test.runIf(hasReleased)('an upgraded node knows the refs and open transactions of 0.3.0', async () => {
  await using cluster = await TestCluster.create({ isNear: true, nodes: 1, released: { n1: '0.3.0' } });
  await using client = await connect(cluster.servers);
  await client.admin.ensureTopic({ name: 'orders' });
  expect(await (await prepare(client, 'checkout', 'a')).commit()).toBe('pending');
  const [repeat, open] = [await prepare(client, 'checkout', 'a'), await prepare(client, 'checkout', 'b')];
  await expectOrders(client, ['a']);
  const node = cluster.node('n1');
  await node.drain();
  node.start();
  await node.ready();
  expect(await repeat.commit()).toBe('repeated');
  expect(await open.commit()).toBeOneOf(['delivered', 'pending']);

  const released = await (await Released.build('0.3.0')).client();
  await using old = await released.connect(cluster.servers);
  for (const ref of ['b', 'c']) expect(await (await prepare(old, 'checkout', ref)).commit()).toBeUndefined();
  await expectOrders(client, ['a', 'b', 'c']);
});

test.runIf(hasReleased)('transactions commit beside a node of 0.3.0, and while a node is down', async () => {
  await using cluster = await TestCluster.create({ released: { n3: '0.3.0' } });
  await using viaNew = await connect(cluster.node('n1').address, { discover: false });
  await using viaOld = await connect(cluster.node('n3').address, { discover: false });
  await viaNew.admin.ensureTopic({ name: 'orders' });
  const refs: string[] = [];
  // The name of an outbox chooses its leader.
  const commitAll = async (round: string): Promise<void> => {
    for (const outbox of ['a', 'b', 'c', 'd', 'e', 'f', 'g', 'h']) {
      for (const client of [viaNew, viaOld]) {
        const ref = `${round} ${refs.length}`;
        refs.push(ref);
        expect(await (await prepare(client, outbox, ref)).commit()).toBeOneOf(['delivered', 'pending']);
      }
    }
    await expectOrders(viaNew, refs);
  };
  await commitAll('mixed');
  await cluster.node('n2').kill();
  await commitAll('one down');
});

test.runIf(hasReleased)('a leader of 0.3.0 continues what an upgraded one began, and hands it back', async () => {
  await using cluster = await TestCluster.create({ isNear: true, nodes: 1, released: { n1: '0.3.0' } });
  await using client = await connect(cluster.servers);
  await client.admin.ensureTopic({ name: 'orders' });
  const node = cluster.node('n1');
  const restart = async (options?: { readonly executable: string }): Promise<void> => {
    await node.drain();
    node.start(options);
    await node.ready();
  };
  const attempt = (ref: string) => prepare(client, 'checkout', ref);
  const [committed, rolledBack, open] = [await attempt('a'), await attempt('b'), await attempt('c')];
  await restart();
  await committed.commit();
  await rolledBack.rollback();
  const repeat = await attempt('a');

  await restart({ executable: (await Released.build('0.3.0')).executable });
  for (const prepared of [committed, repeat, open]) expect(await prepared.commit()).toBe('pending');
  await expect(committed.rollback()).rejects.toMatchObject({ code: 'DECIDED' });
  await expect(rolledBack.commit()).rejects.toMatchObject({ code: 'DECIDED' });

  await restart();
  await expect(open.rollback()).rejects.toMatchObject({ code: 'DECIDED' });
  for (const ref of ['a', 'c']) expect(await (await attempt(ref)).commit()).toBe('repeated');
  await (await attempt('b')).commit();
  await expectOrders(client, ['a', 'b', 'c']);
});
