/** Reads that a node without a replica forwards to the replica in its zone, while that replica cannot serve them. */
// @module-tag slow
import { afterEach, expect, test } from 'vitest';
import { crashAll } from './support/endings.ts';
import { Growing } from './support/growth.ts';

afterEach(crashAll);

const ZONES: Record<string, string> = { n1: 'a', n2: 'b', n3: 'c', n4: 'c' };
const WHERE = { topic: { name: 't' }, partition: 0, start: { kind: 'earliest' }, bytesMax: 1_000_000 } as const;

/** The leader is n1. `near` is the replica in zone c, and `forwarder` the other node of that zone. */
async function zoned(): Promise<{ cluster: Growing; near: string; forwarder: string }> {
  const cluster = await Growing.of(4, {}, (id) => ({ zone: ZONES[id]! }));
  await cluster.time.advance(1_000);
  await cluster.run('startBalance', {});
  await cluster.done();
  const [near, forwarder] = (await cluster.replicas())[0]!.includes('n3') ? ['n3', 'n4'] : ['n4', 'n3'];
  await cluster.run('transferLeader', { topic: 't', partition: 0, to: 'n1' });
  await cluster.append();
  await cluster.time.advance(1_000);
  expect(await cluster.wait(cluster.broker(forwarder).read({ ...WHERE, waitMs: 0, level: 'any' }))).toMatchObject({
    node: near,
  });
  return { cluster, near, forwarder };
}

const FAULTS = {
  'has a full disk': (cluster: Growing, near: string) => cluster.setFull(near, true),
  'is cut off from the other zones': (cluster: Growing, near: string) => {
    for (const other of ['n1', 'n2']) cluster.disconnect(near, other);
  },
  'is down': (cluster: Growing, near: string) => cluster.kill(near),
};

test.each(Object.entries(FAULTS))('a linearizable read succeeds while the replica in the zone %s', async (_, fault) => {
  const { cluster, near, forwarder } = await zoned();
  fault(cluster, near);
  await cluster.time.advance(10_000);
  await cluster.append();
  expect(await cluster.missing(forwarder)).toEqual([]);
});

test.each(Object.entries(FAULTS))('a subscription continues while the replica in the zone %s', async (_, fault) => {
  const { cluster, near, forwarder } = await zoned();
  const reader = await cluster.wait(cluster.broker(forwarder).subscribe({ ...WHERE, level: 'any' }));
  expect((await cluster.wait(reader.next(1_000))).nextOffset).toBe(1);
  fault(cluster, near);
  await cluster.time.advance(10_000);
  await cluster.append();
  expect((await cluster.wait(reader.next(1_000), 60_000)).nextOffset).toBe(2);
});

test.each([0, 4_000])('a read skips the replica in the zone when that has lagged for %i ms', async (lagMs) => {
  const { cluster, near, forwarder } = await zoned();
  const { network } = cluster;
  const carry = network.carry.bind(network);
  network.carry = (from, to, lane, ...rest) => {
    if (to !== near || lane !== 'bulk') carry(from, to, lane, ...rest);
  };
  await cluster.append();
  await cluster.time.advance(lagMs);
  const request = { ...WHERE, start: { kind: 'latest' }, waitMs: 0, level: 'any' } as const;
  expect(await cluster.wait(cluster.broker(forwarder).read(request))).toMatchObject({ fromOffset: 2, node: 'n1' });
  if (lagMs === 0) return;
  const page = await cluster.wait(cluster.broker(forwarder).read({ ...request, start: { kind: 'earliest' } }));
  expect(page).toMatchObject({ nextOffset: 2, tail: 2 });
});
