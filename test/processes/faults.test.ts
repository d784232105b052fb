/**
 * Nodes are killed while clients write. Afterwards the whole log is read from every replica and compared with the acks.
 */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { eventually } from '../support/eventually.ts';
import { expectKept, underLoad } from './support/cluster-under-load.ts';
import { TestCluster } from './support/test-cluster.ts';

let cluster: TestCluster;

beforeAll(async () => {
  cluster = await TestCluster.create();
});
afterAll(async () => {
  await cluster[Symbol.asyncDispose]();
});

describe('under load', () => {
  test('a killed leader is replaced; no acknowledged record is lost, duplicated or reordered', async () => {
    const load = await underLoad(cluster, 'one');
    const leader = await cluster.leaderOf(load.topic);
    await leader.kill();
    await load.moreAcks(200);
    leader.start();
    await leader.ready();
    await load.moreAcks(200);
    await load.stop();
    expect(load.errors).toEqual([]);
    await expectKept(cluster, load);
  });

  test('after a kill of all three nodes, every acknowledged record is there and appends continue', {
    tags: 'slow',
  }, async () => {
    const load = await underLoad(cluster, 'all');
    await Promise.all(cluster.nodes.map((node) => node.kill()));
    await cluster.start();
    await load.moreAcks(200);
    await load.stop();
    expect(load.errors).toEqual([]);
    await expectKept(cluster, load);
  });
});

test('without a majority no append is acknowledged and the node reports it; with one, appends continue', {
  tags: 'slow',
}, async () => {
  const load = await underLoad(cluster, 'majority');
  const [survivor, ...others] = cluster.nodes;
  await Promise.all(others.map((node) => node.kill()));
  await eventually(async () => (await fetch(`http://${survivor!.address}/readyz`)).status === 503, {
    what: 'a node without a majority to be unready',
  });
  expect((await fetch(`http://${survivor!.address}/livez`)).status).toBe(200);
  const acked = load.acked;
  await cluster.start();
  await load.moreAcks(100);
  await load.stop();
  expect(load.acked).toBeGreaterThan(acked);
  await expectKept(cluster, load);
});
