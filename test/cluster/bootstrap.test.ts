/** A cluster is bootstrapped once, also after crashes and when several nodes count as the first. */
// @module-tag slow
import { afterEach, describe, expect, test, vi } from 'vitest';
import { CATALOG_GROUP } from '../../src/machines/index.ts';
import { MemoryDisk } from '../../storage/index.ts';
import { endLater, killAll } from '../broker/support/endings.ts';
import { Growing } from '../broker/support/growth.ts';
import { batchOf, SimCluster } from '../broker/support/sim-cluster.ts';
import { simEnv } from '../broker/support/sim-env.ts';
import { STRIDE } from '../support/amount.ts';
import { ModelDisk } from '../support/model-disk.ts';

const THREE = ['n1', 'n2', 'n3'] as const;
afterEach(killAll);

function made(): SimCluster {
  const cluster = new SimCluster(THREE);
  endLater(cluster);
  return cluster;
}

function clusterIds(cluster: SimCluster): (string | undefined)[] {
  return cluster.running().map((broker) => broker.cluster().clusterId);
}

/** The cluster works, and all nodes belong to it. */
async function expectBorn(cluster: SimCluster): Promise<void> {
  await cluster.until(() => clusterIds(cluster).every((id) => id !== undefined), 'every node belongs to a cluster');
  await cluster.ready();
  expect(new Set(clusterIds(cluster)).size).toBe(1);
  await cluster.createTopic('t', {}, 'n3');
  const request = { topic: { name: 't' }, partition: 0, producer: undefined };
  const append = cluster.broker('n2').append({ ...request, batch: batchOf(['a']), redirect: false });
  expect((await cluster.wait(append)).baseOffset).toBe(0);
}

/** The disk calls of a node from the first one to the end of the bootstrap. */
async function callsOf(id: string): Promise<{ readonly before: number; readonly born: number }> {
  const cluster = made();
  const disk = new ModelDisk();
  cluster.node(id).disk = disk;
  for (const other of THREE) {
    if (other !== id) await cluster.start(other);
  }
  await cluster.start(id);
  const before = disk.calls;
  await cluster.until(() => cluster.broker(id).cluster().clusterId !== undefined, 'it is born');
  return { before, born: disk.calls };
}

test('a node that is stopped at any disk call of the bootstrap no longer uses its directory', async () => {
  const { before, born } = await callsOf('n1');
  for (let stopAt = before + 1; stopAt <= born; stopAt += 1) {
    const cluster = made();
    let stopping: Promise<void> | undefined;
    const disk = new ModelDisk({
      onCall: ({ number }) => {
        if (number === stopAt) stopping = cluster.node('n1').broker!.stop();
        return undefined;
      },
    });
    cluster.node('n1').disk = disk;
    for (const other of ['n2', 'n3']) await cluster.start(other);
    await cluster.start('n1');
    await cluster.until(() => stopping !== undefined, `call ${stopAt}`);
    await stopping;
    const { calls } = disk;
    await cluster.time.advance(100);
    expect(disk.calls - calls).toBe(0);
    for (const node of THREE) cluster.kill(node);
  }
});

describe('a power cut at any disk call of the bootstrap', () => {
  test.each([
    ['of the founder', 'n1'],
    ['of a member that is told', 'n2'],
  ])('%s leaves one cluster in the end', async (_, id) => {
    const { before, born } = await callsOf(id);
    expect(born - before).toBeGreaterThan(10);
    for (let stopAt = before + 1; stopAt <= born + 1; stopAt += STRIDE) {
      const cluster = made();
      const disk = new ModelDisk({ onCall: ({ number }) => (number === stopAt ? 'stop' : undefined) });
      let isStopped = false;
      void disk.stopped.then(() => {
        isStopped = true;
      });
      cluster.node(id).disk = disk;
      for (const other of THREE) if (other !== id) await cluster.start(other);
      await cluster.start(id);
      await cluster.until(() => isStopped || disk.calls > stopAt, `call ${stopAt} of ${id}`);
      cluster.kill(id);
      // The others may continue without it, or wait.
      await cluster.time.advance(stopAt % 2 === 0 ? 10 : 600);
      cluster.node(id).disk = disk.afterCrash(stopAt);
      await cluster.start(id);
      await expectBorn(cluster);
      for (const node of THREE) cluster.kill(node);
    }
  });
});

describe('two nodes that are each configured as the first', () => {
  test('create no cluster and log the reason until they agree', async () => {
    const cluster = made();
    await cluster.start('n1');
    await cluster.start('n2', { nodeIds: ['n2', 'n1', 'n3'] });
    await cluster.start('n3');
    await cluster.time.advance(3_000);
    expect(clusterIds(cluster)).toEqual([undefined, undefined, undefined]);
    const words = cluster
      .node('n1')
      .lines.map(({ message }) => message)
      .join('\n');
    expect(words).toContain('n2, n1, n3');
    await cluster.stop('n2');
    await cluster.start('n2');
    await expectBorn(cluster);
  });

  test('also when one of them names nodes the others do not', async () => {
    const cluster = made();
    await cluster.start('n1');
    await cluster.start('n2', { nodeIds: ['n1', 'n2'] });
    await cluster.start('n3');
    await cluster.time.advance(3_000);
    expect(clusterIds(cluster)).toEqual([undefined, undefined, undefined]);
  });
});

describe('the first node', () => {
  test('waits for every peer, and does nothing without --bootstrap', async () => {
    const cluster = made();
    await cluster.start('n1', { bootstrap: false });
    for (const id of ['n2', 'n3']) await cluster.start(id);
    await cluster.time.advance(3_000);
    expect(clusterIds(cluster)).toEqual([undefined, undefined, undefined]);
    await cluster.stop('n1');
    await cluster.start('n1');
    await expectBorn(cluster);
  });

  test('sends the first entry once its links are back, if they broke before', async () => {
    const cluster = made();
    for (const id of THREE) await cluster.start(id);
    await cluster.until(() => cluster.broker('n1').cluster().clusterId !== undefined, 'the founder has a cluster');
    for (const id of ['n2', 'n3']) cluster.disconnect('n1', id);
    await cluster.time.advance(1_000);
    for (const id of ['n2', 'n3']) cluster.connect('n1', id);
    await expectBorn(cluster);
  });

  test('leaves a working cluster when it is lost after one member has the first entry', async () => {
    const cluster = made();
    for (const id of THREE) await cluster.start(id);
    while (cluster.broker('n1').cluster().clusterId === undefined) await cluster.time.advance(1);
    cluster.disconnect('n1', 'n3');
    await cluster.until(() => cluster.broker('n2').cluster().clusterId !== undefined, 'one of them is told');
    cluster.kill('n1');
    await cluster.until(() => clusterIds(cluster).every((id) => id !== undefined), 'the other one is told');
    await cluster.ready();
    await cluster.createTopic('t', {}, 'n3');
  });
});

describe('two of three nodes whose disks were emptied', () => {
  const ORDERS = [
    ['n1', 'n2', 'n3'],
    ['n1', 'n3', 'n2'],
    ['n2', 'n1', 'n3'],
    ['n2', 'n3', 'n1'],
    ['n3', 'n1', 'n2'],
    ['n3', 'n2', 'n1'],
  ] as const;
  const cases = THREE.flatMap((survivor) => ORDERS.map((order) => ({ survivor, order: order.join(', ') })));

  test.each(cases)('form no new cluster: $survivor is left, started $order', async ({ survivor, order }) => {
    const cluster = made();
    for (const id of THREE) await cluster.start(id);
    await expectBorn(cluster);
    const [born] = clusterIds(cluster);
    const disks = cluster
      .broker(survivor)
      .cluster()
      .nodes.map(({ diskUuid }) => diskUuid!);
    for (const id of THREE) await cluster.stop(id);
    const wiped = THREE.filter((id) => id !== survivor);
    for (const id of wiped) {
      cluster.node(id).disk = new MemoryDisk();
      cluster.node(id).lines.length = 0;
    }
    for (const id of order.split(', ')) {
      await cluster.start(id);
      await cluster.time.advance(3_000);
      for (const other of wiped) expect(cluster.nodes.get(other)?.broker?.api.cluster().clusterId).toBeUndefined();
    }
    expect(cluster.broker(survivor).cluster().clusterId).toBe(born);
    // Both ends of a link report the remedy for each node.
    const words = [...cluster.nodes.values()].flatMap(({ lines }) => lines.map(({ message }) => message));
    for (const id of wiped) {
      expect(words).toContainEqual(
        expect.stringMatching(new RegExp(`node ${id} has a new disk.*logdrive cluster replace`)),
      );
    }
    // A refused node could use the id of the disk that is expected to pose as the member.
    for (const disk of disks) expect(words.join('\n')).not.toContain(disk);
  });
});

test('three nodes whose disks were emptied form a new cluster with another id', async () => {
  const cluster = made();
  for (const id of THREE) await cluster.start(id);
  await expectBorn(cluster);
  const [before] = clusterIds(cluster);
  for (const id of THREE) await cluster.stop(id);
  for (const id of THREE) {
    cluster.node(id).disk = new MemoryDisk();
    await cluster.start(id);
  }
  await expectBorn(cluster);
  expect(clusterIds(cluster)).not.toContain(before);
});

test('a node that is added after an interrupted bootstrap reports no lost catalog after a power cut', async () => {
  const cluster = await Growing.of(3, {});
  cluster.addMachine('n4');
  const node = cluster.node('n4');
  node.disk = new ModelDisk();
  const cutPower = async (): Promise<void> => {
    cluster.kill('n4');
    node.disk = (node.disk as ModelDisk).afterCrash(1);
    await cluster.start('n4', { bootstrap: false });
  };
  await cluster.start('n4', { bootstrap: false });
  // The bootstrap has created the catalog's log, and the witness has recorded it, but there is no cluster id yet.
  const options = { segmentBytes: 1024 * 1024, clusterId: '0'.repeat(32), onFlushed: () => undefined };
  const { timers } = simEnv(cluster.time, 1, [], node.life);
  await cluster.wait(node.directory!.openLog(CATALOG_GROUP, { ...options, timers }));
  await cluster.time.advance(1_000);
  await cutPower();

  const opening = vi.spyOn(node.directory!, 'openLog').mockReturnValue(new Promise(() => undefined));
  cluster.network.ids.push('n4');
  const added = cluster.broker('n1').run('addNode', { id: 'n4', peerAddress: 'n4:1' });
  await cluster.until(() => opening.mock.calls.length > 0, 'n4 has stored the cluster id');
  await cutPower();
  await cluster.wait(added);
  await cluster.until(() => cluster.stateOf('n4') === 'member', 'n4 is a member');
  expect(node.lines.filter(({ level }) => level === 'error').map(({ message }) => message)).toEqual([]);
});
