/** Internal topics: a state machine on every replica, and a leader object on the leader. */
// @module-tag slow
import { afterEach, describe, expect, test } from 'vitest';
import { encodeCall } from '../../src/cluster/index.ts';
import type { InternalTopic, StreamLog } from '../../src/node/index.ts';
import { Sum } from '../machines/support/sum.ts';
import { failure, started, THREE } from './support/clients.ts';
import { crashAll, endLater } from './support/endings.ts';
import { SimCluster } from './support/sim-cluster.ts';

afterEach(crashAll);

interface Leader extends StreamLog {
  readonly node: string;
  readonly machine: Sum;
}

/** The topic as a node has it; `leaders` are those that lead a partition now. */
function sumsOn(node: string, leaders = new Map<number, Leader>()): InternalTopic {
  return {
    name: '.sums',
    partitions: 2,
    createMachine: () => new Sum(),
    lead(partition, machine, log) {
      const leader = { ...log, node, machine: machine as Sum };
      leaders.set(partition, leader);
      return () => {
        if (leaders.get(partition) === leader) leaders.delete(partition);
      };
    },
  };
}

/** Sends the catalog's leader the command with which a node creates an internal topic. */
async function createSums(cluster: SimCluster): Promise<void> {
  const { catalogLeader, nodes } = cluster.broker('n1').cluster();
  const command = { kind: 'create-internal-topic', name: '.sums', partitions: 2, replicas: nodes.length };
  const body = Buffer.concat(encodeCall({ groupId: 0, command }));
  await cluster.wait(cluster.network.node(catalogLeader!)!.handler.onCall('n1', 'catalog', body));
}

describe('an internal topic', () => {
  test('keeps its state after a leader change', async () => {
    const leaders = new Map<number, Leader>();
    const cluster = new SimCluster(THREE);
    endLater(cluster);
    for (const id of THREE) await cluster.start(id, { internalTopics: [sumsOn(id, leaders)] });
    await cluster.ready();
    await createSums(cluster);
    await cluster.until(() => leaders.size === 2, 'both partitions are led');
    const first = leaders.get(1)!;
    expect(await cluster.wait(first.propose(Uint8Array.of(5)))).toMatchObject({ result: 5 });
    await cluster.crash(first.node);
    await cluster.until(() => (leaders.get(1)?.node ?? first.node) !== first.node, 'another node leads');
    const second = leaders.get(1)!;
    expect(await cluster.wait(second.propose(Uint8Array.of(2)))).toMatchObject({ result: 7 });
    expect(second.machine).not.toBe(first.machine);
  });

  test('refuses the work of an earlier term when the same node leads again', async () => {
    const leaders = new Map<number, Leader>();
    const cluster = new SimCluster(THREE);
    endLater(cluster);
    for (const id of THREE) await cluster.start(id, { internalTopics: [sumsOn(id, leaders)] });
    await cluster.ready();
    await createSums(cluster);
    await cluster.until(() => leaders.size === 2, 'both partitions are led');
    const first = leaders.get(1)!;
    // The catalog is group 0, and this is the first topic.
    const groupId = 2;
    for (const to of [THREE.find((id) => id !== first.node)!, first.node]) {
      const body = Buffer.concat(encodeCall({ groupId, to }));
      await cluster.wait(cluster.network.node(leaders.get(1)!.node)!.handler.onCall('n1', 'transfer', body));
      await cluster.until(() => leaders.get(1)?.node === to, `${to} leads`);
    }
    expect(await cluster.wait(first.propose(Uint8Array.of(5)))).toEqual({ kind: 'not-leader' });
    expect(await cluster.wait(first.trim(0))).toEqual({ kind: 'not-leader' });
    expect(await cluster.wait(first.isLeading())).toBe(false);
    expect(await cluster.wait(leaders.get(1)!.propose(Uint8Array.of(2)))).toMatchObject({ result: 2 });
  });

  test('is copied to nodes that join a cluster of one', async () => {
    const leaders = new Map<number, Leader>();
    const cluster = new SimCluster(['n1'], { internalTopics: [sumsOn('any', leaders)] });
    endLater(cluster);
    await cluster.startAll();
    await cluster.ready();
    await createSums(cluster);
    await cluster.until(() => leaders.size === 2, 'both partitions are led');
    await cluster.wait(leaders.get(0)!.propose(Uint8Array.of(5)));
    for (const id of ['n2', 'n3']) {
      cluster.addMachine(id);
      cluster.network.ids.push(id);
      await cluster.start(id, { bootstrap: false, nodeIds: [...cluster.nodes.keys()] });
      await cluster.wait(cluster.broker('n1').run('addNode', { id, peerAddress: `${id}:1` }));
      const isMember = (): boolean =>
        cluster
          .broker('n1')
          .cluster()
          .nodes.some((node) => node.id === id && node.state === 'member');
      await cluster.until(isMember, `${id} is a member`);
    }
    await cluster.time.advance(5_000);
    const before = leaders.get(0);
    await cluster.crash('n1');
    await cluster.until(() => leaders.size === 2 && leaders.get(0) !== before, 'another node leads');
    expect(leaders.get(0)!.machine.total).toBe(5);
  });

  test('is neither shown to clients nor reached by them', async () => {
    const cluster = await started(THREE, { internalTopics: [sumsOn('any')] });
    const broker = cluster.broker('n1');
    await createSums(cluster);
    expect(await cluster.wait(broker.run('listTopics', {}))).toEqual({ topics: [] });
    const found = broker.run('describeTopic', { topic: '.sums' });
    expect((await cluster.wait(failure(found))).code).toBe('TOPIC_NOT_FOUND');
  });
});
