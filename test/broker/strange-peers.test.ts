/**
 * A peer of another version sends unexpected input. It is refused on arrival, so it neither enters a log, where it
 * would stop every replica, nor crashes a process.
 */
// @module-tag slow
import { afterEach, expect, test } from 'vitest';
import type { PeerMethod } from '../../src/api/index.ts';
import { encodeCall } from '../../src/cluster/index.ts';
import { append, failure, leaderOf, PRODUCER, started, THREE, valuesOn } from './support/clients.ts';
import { crashAll } from './support/endings.ts';
import { batchOf, type SimCluster } from './support/sim-cluster.ts';

afterEach(crashAll);

async function withTopic(): Promise<SimCluster> {
  const cluster = await started(THREE);
  await cluster.createTopic('t');
  return cluster;
}

/** Calls the leader of a group as another node would. */
async function ask(
  cluster: SimCluster,
  of: 't' | 'catalog',
  method: PeerMethod,
  head: object,
  bytes: readonly Uint8Array[] = [],
): Promise<unknown> {
  const leader = of === 't' ? await leaderOf(cluster, 't') : cluster.broker('n1').cluster().catalogLeader;
  const from = THREE.find((id) => id !== leader)!;
  const asked = cluster.network.node(leader!)!.handler.onCall(from, method, Buffer.concat(encodeCall(head, bytes)));
  return cluster.wait(
    asked.then(
      () => 'done',
      (error: unknown) => error,
    ),
  );
}

test.each([
  ['an append of half a producer', 't', 'append', { groupId: 1, producer: { id: PRODUCER, sequence: 0 } }],
  ['an append of nobody in particular', 't', 'append', { groupId: 1, producer: { id: 'me', epoch: 0, sequence: 0 } }],
  ['a replica that rejoins without a marker', 't', 'rejoin', { groupId: 1 }],
  ['a catalog that rejoins without a marker', 'catalog', 'rejoin', { groupId: 0 }],
  [
    'a topic that is compacted by nothing',
    'catalog',
    'catalog',
    {
      groupId: 0,
      command: { kind: 'create-topic', name: 'u', partitions: 1, replicas: 1, retention: {}, compaction: null },
    },
  ],
  ['leaderships without a term', 't', 'status', { leads: [{ groupId: 1 }], mayLead: true, groups: [] }],
] as const)('%s is refused, and the node keeps running', async (_what, of, method, head) => {
  const cluster = await withTopic();
  expect(await ask(cluster, of, method, head, method === 'append' ? [batchOf(['strange'])] : [])).toBeInstanceOf(Error);
  await cluster.wait(append(cluster, 't', ['a']));
  await cluster.createTopic('v');
  for (const id of THREE)
    expect([await valuesOn(cluster, id, 't'), cluster.damageOn(id)]).toEqual([['0:a'], 'no damage known']);
});

test.each([
  ['{}', encodeCall({})],
  ['another shape', encodeCall({ leads: [null], mayLead: 1, groups: 7, index: 'x', outcome: 5 })],
  ['no JSON', [Buffer.from([0, 0, 0, 1]), Buffer.from('{')]],
  ['nothing', []],
] as const)('a response that is %s fails the call, and the caller keeps running', async (_what, answer) => {
  const cluster = await withTopic();
  const leader = (await leaderOf(cluster, 't'))!;
  const other = THREE.find((id) => id !== leader)!;
  const { handler } = cluster.network.node(leader)!;
  const sound = handler.onCall;
  handler.onCall = async () => answer;
  // Appends are forwarded, and all nodes query each other's leaderships.
  const refused = failure(append(cluster, 't', ['a'], { on: other }));
  await cluster.time.advance(11_000);
  expect(await refused).toMatchObject({ code: 'INTERNAL', outcome: 'unknown' });
  const told = cluster
    .node(other)
    .lines.filter(({ level, message }) => level === 'warn' && message.includes('partitions it leads'));
  expect(told).toHaveLength(1);
  handler.onCall = sound;
  await cluster.wait(append(cluster, 't', ['b'], { on: other }));
});
