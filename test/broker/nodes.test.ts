/** Adding, removing and replacing nodes during appends and crashes, with complete brokers on simulated time. */
// @module-tag slow
import { afterEach, describe, expect, test } from 'vitest';
import type { LogError } from '../../src/protocol/index.ts';
import { MemoryDisk } from '../../storage/index.ts';
import { endLater, killAll } from './support/endings.ts';
import { damageFile, fileBytes, segmentsOf } from './support/files.ts';
import { batchOf, SimCluster } from './support/sim-cluster.ts';

const THREE = ['n1', 'n2', 'n3'] as const;
afterEach(killAll);

/** Starts a cluster with a topic of four partitions. */
async function born(ids: readonly string[] = THREE): Promise<SimCluster> {
  const cluster = new SimCluster(ids, { nodeIds: ids });
  endLater(cluster);
  await cluster.startAll();
  await cluster.ready();
  await cluster.createTopic('t', { partitions: 4, replicas: 3 });
  return cluster;
}

/** Starts an empty node that knows the others. */
async function newcomer(cluster: SimCluster, id: string): Promise<void> {
  cluster.addMachine(id);
  cluster.network.ids.push(id);
  await cluster.start(id, { bootstrap: false, nodeIds: [...cluster.nodes.keys()] });
}

function statesSeenBy(cluster: SimCluster, id: string): Record<string, string> {
  return Object.fromEntries(
    cluster
      .broker(id)
      .cluster()
      .nodes.map((node) => [node.id, node.state]),
  );
}

async function settledAs(cluster: SimCluster, on: string, members: readonly string[]): Promise<void> {
  const isSettled = (): boolean => {
    const seen = Object.entries(statesSeenBy(cluster, on)).filter(([, state]) => state !== 'unknown');
    return seen.length === members.length && seen.every(([id, state]) => state === 'member' && members.includes(id));
  };
  await cluster.until(isSettled, `the members are ${members.join(', ')}`, 60_000);
}

/** Appends and tracks records. Every acknowledged one must be readable in the end. */
class Load {
  readonly #cluster: SimCluster;
  readonly acked: { readonly partition: number; readonly offset: number; readonly value: string }[] = [];
  #count = 0;

  constructor(cluster: SimCluster) {
    this.#cluster = cluster;
  }

  async append(on: string, times = 1): Promise<void> {
    for (let i = 0; i < times; i += 1) {
      const value = `v${this.#count++}`;
      const partition = this.#count % 4;
      const append = this.#cluster.broker(on).append({
        topic: { name: 't' },
        partition,
        batch: batchOf([value]),
        producer: undefined,
        redirect: false,
      });
      const offset = await this.#cluster.wait(append.then(({ baseOffset }) => baseOffset).catch(() => undefined));
      if (offset !== undefined) this.acked.push({ partition, offset, value });
    }
  }

  async expectAllThere(on: string): Promise<void> {
    for (const { partition, offset, value } of this.acked) {
      const read = this.#cluster.broker(on).read({
        topic: { name: 't' },
        partition,
        start: { kind: 'offset', offset },
        bytesMax: 1,
        waitMs: 5_000,
        level: 'any',
      });
      const { batches } = await this.#cluster.wait(read);
      expect(Buffer.from(batches[0]!).includes(value), `${value} at ${offset} of partition ${partition}`).toBe(true);
    }
  }
}

async function replicasOf(cluster: SimCluster, on: string): Promise<string[][]> {
  const topic = await cluster.wait(cluster.broker(on).run('describeTopic', { topic: 't' }));
  return topic.partitions.map(({ replicas }) => [...replicas].sort());
}

async function placedOn(cluster: SimCluster, nodes: readonly string[]): Promise<void> {
  const isSo = async (): Promise<boolean> =>
    (await replicasOf(cluster, 'n1')).every((replicas) => replicas.join() === nodes.join());
  for (let left = 100; left > 0 && !(await isSo()); left -= 1) await cluster.time.advance(100);
  expect(await isSo()).toBe(true);
}

async function codeOf(cluster: SimCluster, verb: Promise<unknown>): Promise<string> {
  return cluster.wait(
    verb.then(
      () => 'done',
      (error: { code: string }) => error.code,
    ),
  );
}

describe('a node that was down while another was added', () => {
  test("learns the new node's address from its peers, even if only the new node can update it", async () => {
    const cluster = await born();
    await cluster.crash('n1');
    await newcomer(cluster, 'n4');
    // Neither is n4 in the --peers of n1.
    cluster.network.ids.splice(cluster.network.ids.indexOf('n4'), 1);
    await cluster.wait(cluster.broker('n2').run('addNode', { id: 'n4', peerAddress: 'n4:1' }));
    await settledAs(cluster, 'n2', ['n1', 'n2', 'n3', 'n4']);
    for (const id of ['n2', 'n3'])
      await cluster.wait(cluster.broker('n4').run('drainNode', { node: id, drained: true }));
    await cluster.until(() => cluster.broker('n4').cluster().catalogLeader === 'n4', 'n4 leads the catalog');
    await cluster.start('n1');
    await cluster.ready();
    expect(cluster.broker('n1').cluster().catalogLeader).toBe('n4');
  });
});

describe('a node whose --peers names some of the members', () => {
  // If the unknown founder were refused, it could never hand over its partitions and leave.
  test('discovers the omitted founders, and replaces one', async () => {
    const cluster = await born();
    cluster.network.ids.splice(cluster.network.ids.indexOf('n3'), 1);
    await newcomer(cluster, 'n4');
    for (const id of ['n1', 'n2'])
      await cluster.wait(cluster.broker('n1').run('drainNode', { node: id, drained: true }));
    await cluster.until(() => cluster.broker('n3').cluster().catalogLeader === 'n3', 'n3 leads the catalog');
    for (const id of ['n1', 'n2'])
      await cluster.wait(cluster.broker('n1').run('drainNode', { node: id, drained: false }));
    await cluster.wait(cluster.broker('n1').run('replaceNode', { node: 'n3', by: 'n4', peerAddress: 'n4:1' }));
    await settledAs(cluster, 'n1', ['n1', 'n2', 'n4']);
  });
});

describe('a node whose --peers names only nodes that have left', () => {
  // Otherwise it would stay unready forever, and keep requesting entries from nodes that have left.
  test('repairs its damaged catalog from a member listed in the intact part', async () => {
    const cluster = await born();
    await newcomer(cluster, 'n4');
    await cluster.wait(cluster.broker('n2').run('addNode', { id: 'n4', peerAddress: 'n4:1' }));
    await settledAs(cluster, 'n1', ['n1', 'n2', 'n3', 'n4']);
    await cluster.createTopic('rotten', {}, 'n4');
    for (const [leaver, left] of [
      ['n3', ['n1', 'n2', 'n4']],
      ['n2', ['n1', 'n4']],
    ] as const) {
      await cluster.wait(cluster.broker('n4').run('removeNode', { node: leaver }));
      await settledAs(cluster, 'n1', left);
      await cluster.crash(leaver);
    }
    await cluster.crash('n1');
    const [segment] = await segmentsOf(cluster, 'n1', '/data/logs/0000000000');
    const before = await fileBytes(cluster, 'n1', segment!);
    await damageFile(cluster, 'n1', segment!, Buffer.from(before).indexOf('"rotten"'));
    cluster.network.ids.splice(cluster.network.ids.indexOf('n4'), 1);
    await cluster.start('n1');
    await cluster.ready();
    expect((await fileBytes(cluster, 'n1', segment!)).subarray(0, before.length)).toEqual(before);
    expect(statesSeenBy(cluster, 'n1')).toEqual({ n1: 'member', n4: 'member' });
  });
});

describe('a node that is added', () => {
  test('follows, catches up and votes; a cluster grows from three to five', async () => {
    const cluster = await born();
    const load = new Load(cluster);
    await load.append('n1', 8);
    for (const id of ['n4', 'n5']) {
      await newcomer(cluster, id);
      await cluster.wait(cluster.broker('n2').run('addNode', { id, peerAddress: `${id}:1` }));
      await load.append('n3', 4);
      await settledAs(cluster, 'n1', [...THREE, ...(id === 'n4' ? ['n4'] : ['n4', 'n5'])]);
    }
    // Two of five may go.
    for (const id of ['n1', 'n2']) await cluster.crash(id);
    await cluster.until(() => cluster.broker('n4').cluster().catalogLeader !== undefined, 'a catalog leader');
    await cluster.createTopic('u', { replicas: 3 }, 'n5').catch((error: { code: string }) => {
      // The catalog accepts it even if its replicas are on nodes that are down.
      expect(error.code).toBe('TIMEOUT');
    });
    expect(cluster.broker('n5').cluster().clusterId).toBe(cluster.broker('n3').cluster().clusterId);
  });

  test('must be reachable, new and empty, and be added one at a time', async () => {
    const cluster = await born();
    const { broker } = { broker: cluster.broker('n1') };
    expect(await codeOf(cluster, broker.run('addNode', { id: 'n4', peerAddress: 'n4:1' }))).toBe('NODE_DOWN');
    expect(await codeOf(cluster, broker.run('addNode', { id: 'n2', peerAddress: 'n2:1' }))).toBe('NODE_EXISTS');
    expect(await codeOf(cluster, broker.run('addNode', { id: '../n', peerAddress: 'n:1' }))).toBe('INVALID');
    expect(await codeOf(cluster, broker.run('addNode', { id: 'n4', peerAddress: 'nowhere' }))).toBe('INVALID');
    expect(await codeOf(cluster, broker.run('addNode', { id: 'n4', peerAddress: 'n4:99999' }))).toBe('INVALID');
    expect(await codeOf(cluster, broker.run('addNode', { id: 'n4', peerAddress: 'n4:0' }))).toBe('INVALID');
    expect(statesSeenBy(cluster, 'n1')).toEqual({ n1: 'member', n2: 'member', n3: 'member' });
    await newcomer(cluster, 'n4');
    await newcomer(cluster, 'n5');
    await cluster.wait(broker.run('addNode', { id: 'n4', peerAddress: 'n4:1' }));
    expect(await codeOf(cluster, broker.run('addNode', { id: 'n5', peerAddress: 'n5:1' }))).toBe('CHANGE_IN_FLIGHT');
    expect(await codeOf(cluster, broker.run('removeNode', { node: 'n2' }))).toBe('CHANGE_IN_FLIGHT');
    await settledAs(cluster, 'n1', [...THREE, 'n4']);
  });

  test('of another cluster is refused, and told why', async () => {
    const cluster = await born();
    cluster.addMachine('n4');
    const { ids } = cluster.network;
    ids.splice(0);
    await cluster.start('n4', { nodeIds: ['n4'] });
    await cluster.until(() => cluster.broker('n4').cluster().clusterId !== undefined, 'n4 is a cluster of its own');
    ids.push(...cluster.nodes.keys());
    cluster.network.node('n4')!.learn('n1');
    const adding = cluster.wait(cluster.broker('n1').run('addNode', { id: 'n4', peerAddress: 'n4:1' }));
    await expect(adding).rejects.toMatchObject({ code: 'NODE_DOWN', message: expect.stringContaining('belongs to') });
  });
});

describe('a node that is removed', () => {
  test('hands its replicas to the others; a cluster shrinks from five to three', async () => {
    const cluster = await born(['n1', 'n2', 'n3', 'n4', 'n5']);
    const load = new Load(cluster);
    await load.append('n1', 12);
    for (const [id, left] of [
      ['n1', ['n2', 'n3', 'n4', 'n5']],
      ['n4', ['n2', 'n3', 'n5']],
    ] as const) {
      await cluster.wait(cluster.broker('n3').run('removeNode', { node: id }));
      await load.append('n3', 4);
      await settledAs(cluster, 'n3', left);
      await cluster.crash(id);
    }
    for (const replicas of await replicasOf(cluster, 'n3')) expect(replicas).toEqual(['n2', 'n3', 'n5']);
    await load.append('n5', 8);
    expect(load.acked.length).toBeGreaterThan(24);
    await load.expectAllThere('n2');
  });

  test('may lead every partition', async () => {
    const cluster = await born();
    const load = new Load(cluster);
    const { catalogLeader } = cluster.broker('n1').cluster();
    const others = THREE.filter((id) => id !== catalogLeader);
    await cluster.wait(cluster.broker(catalogLeader!).run('removeNode', { node: catalogLeader! }));
    await settledAs(cluster, others[0]!, others);
    await load.append(others[1]!, 8);
    expect(load.acked).toHaveLength(8);
    // Without a replacement node, the partition has one replica fewer.
    expect(await replicasOf(cluster, others[0]!)).toEqual([others, others, others, others]);
  });

  test('but keeps running misses later changes, and sends requests for changes elsewhere', async () => {
    const cluster = await born();
    await cluster.wait(cluster.broker('n1').run('removeNode', { node: 'n3' }));
    await settledAs(cluster, 'n1', ['n1', 'n2']);
    await newcomer(cluster, 'n4');
    await cluster.time.advance(2_000);
    const n4 = { id: 'n4', peerAddress: 'n4:1' };
    expect(await codeOf(cluster, cluster.broker('n3').run('addNode', n4))).toBe('NO_LEADER');
    await cluster.wait(cluster.broker('n1').run('addNode', n4));
  });

  // No leader contacts it, so producers would wait 5 s for one, and changes would wait until the client gives up.
  test.each([
    ['runs on', false],
    ['was down meanwhile, and starts again,', true],
  ])('and %s sends all clients elsewhere at once', async (_, wasDown) => {
    const cluster = await born();
    if (wasDown) await cluster.crash('n3');
    await cluster.time.advance(1_000);
    await cluster.wait(cluster.broker('n1').run('removeNode', { node: 'n3' }));
    await settledAs(cluster, 'n1', ['n1', 'n2']);
    if (wasDown) await cluster.start('n3');
    await cluster.time.advance(100);
    const n3 = cluster.broker('n3');
    const batch = batchOf(['v']);
    const place = { topic: { name: 't' }, partition: 0 };
    const asked = {
      append: n3.append({ ...place, batch, producer: undefined, redirect: false }),
      deleteTopic: n3.run('deleteTopic', { topic: 't' }),
      removeNode: n3.run('removeNode', { node: 'n3' }),
    };
    const codes: Record<string, string> = {};
    for (const [verb, answer] of Object.entries(asked)) {
      answer.catch(({ code, outcome }: LogError) => {
        codes[verb] = `${code} ${outcome}`;
      });
    }
    await cluster.time.advance(100);
    const elsewhere = 'NO_LEADER none';
    expect(codes).toEqual({ append: elsewhere, deleteTopic: elsewhere, removeNode: elsewhere });
  });

  test('and another one that is added later: every partition has its three replicas again', async () => {
    const cluster = await born();
    const load = new Load(cluster);
    await load.append('n1', 8);
    cluster.kill('n3');
    await cluster.wait(cluster.broker('n1').run('removeNode', { node: 'n3' }));
    await settledAs(cluster, 'n1', ['n1', 'n2']);
    expect(await replicasOf(cluster, 'n1')).toEqual(Array.from({ length: 4 }, () => ['n1', 'n2']));
    await newcomer(cluster, 'n4');
    await cluster.wait(cluster.broker('n1').run('addNode', { id: 'n4', peerAddress: 'n4:1' }));
    await placedOn(cluster, ['n1', 'n2', 'n4']);
    // One of three may go, as it may in any cluster of three.
    cluster.kill('n2');
    const before = load.acked.length;
    // The first ones may meet leaders that are gone.
    await load.append('n4', 12);
    const partitions = new Set(load.acked.slice(before).map(({ partition }) => partition));
    expect([...partitions].sort()).toEqual([0, 1, 2, 3]);
    await load.expectAllThere('n4');
  });

  test('cannot return, and its id cannot be reused', async () => {
    const cluster = await born();
    await cluster.wait(cluster.broker('n1').run('removeNode', { node: 'n3' }));
    await settledAs(cluster, 'n1', ['n1', 'n2']);
    await cluster.crash('n3');
    await cluster.start('n3');
    await cluster.time.advance(2_000);
    expect(
      cluster
        .broker('n1')
        .cluster()
        .nodes.find(({ id }) => id === 'n3')?.isUp ?? false,
    ).toBe(false);
    expect(await codeOf(cluster, cluster.broker('n1').run('addNode', { id: 'n3', peerAddress: 'n3:1' }))).toBe(
      'NODE_EXISTS',
    );
  });

  test('must be known, must not be the last, and must leave a majority that is up', async () => {
    const cluster = await born();
    const broker = cluster.broker('n1');
    expect(await codeOf(cluster, broker.run('removeNode', { node: 'n7' }))).toBe('NODE_NOT_FOUND');
    await cluster.crash('n3');
    await cluster.until(() => broker.cluster().nodes.some(({ isUp }) => !isUp), 'n3 is seen to be down');
    expect(await codeOf(cluster, broker.run('removeNode', { node: 'n2' }))).toBe('NODE_DOWN');
    expect(await codeOf(cluster, broker.run('transferLeader', { topic: 't', partition: 0, to: 'n3' }))).toBe(
      'NODE_DOWN',
    );
    expect(statesSeenBy(cluster, 'n1')).toEqual({ n1: 'member', n2: 'member', n3: 'member' });
    const alone = new SimCluster(['m1']);
    endLater(alone);
    await alone.startAll();
    await alone.ready();
    expect(await codeOf(alone, alone.broker('m1').run('removeNode', { node: 'm1' }))).toBe('INVALID');
  });
});

describe('a node whose disk was lost', () => {
  test('is refused under its old id, bootstraps no cluster, and is replaced by a new node', async () => {
    const cluster = await born();
    const load = new Load(cluster);
    await load.append('n1', 12);
    const { clusterId } = cluster.broker('n1').cluster();
    await cluster.crash('n3');
    cluster.node('n3').disk = new MemoryDisk();
    await cluster.start('n3');
    await cluster.time.advance(3_000);
    expect(cluster.broker('n3').cluster().clusterId).toBeUndefined();
    expect(
      cluster
        .node('n1')
        .lines.concat(cluster.node('n3').lines)
        .map(({ message }) => message),
    ).toContainEqual(expect.stringContaining('logdrive cluster replace'));
    await cluster.crash('n3');
    await newcomer(cluster, 'n4');
    expect(
      await codeOf(cluster, cluster.broker('n1').run('replaceNode', { node: 'n3', by: 'n3', peerAddress: 'n3:1' })),
    ).toBe('INVALID');
    await cluster.wait(cluster.broker('n1').run('replaceNode', { node: 'n3', by: 'n4', peerAddress: 'n4:1' }));
    await load.append('n2', 4);
    await settledAs(cluster, 'n1', ['n1', 'n2', 'n4']);
    for (const replicas of await replicasOf(cluster, 'n1')) expect(replicas).toEqual(['n1', 'n2', 'n4']);
    // The new node and one old node together have all records.
    await cluster.crash('n1');
    await cluster.ready();
    await load.append('n4', 4);
    expect(cluster.broker('n4').cluster().clusterId).toBe(clusterId);
    expect(load.acked.length).toBeGreaterThanOrEqual(16);
    await load.expectAllThere('n4');
  });

  test('and a majority of such nodes, started before the survivor, form no new cluster', async () => {
    const cluster = await born();
    const { clusterId } = cluster.broker('n3').cluster();
    for (const id of THREE) await cluster.crash(id);
    for (const id of ['n1', 'n2']) {
      cluster.node(id).disk = new MemoryDisk();
      await cluster.start(id, { bootstrap: true });
    }
    await cluster.time.advance(5_000);
    await cluster.start('n3');
    await cluster.time.advance(5_000);
    expect(['n1', 'n2', 'n3'].map((id) => cluster.broker(id).cluster().clusterId)).toEqual([
      undefined,
      undefined,
      clusterId,
    ]);
  });
});

describe('a replacement', () => {
  test('survives a crash of any node at any step', async () => {
    for (let step = 1; step <= 8; step += 1) {
      const cluster = await born();
      const load = new Load(cluster);
      await load.append('n1', 8);
      await cluster.crash('n3');
      await newcomer(cluster, 'n4');
      await cluster.wait(cluster.broker('n2').run('replaceNode', { node: 'n3', by: 'n4', peerAddress: 'n4:1' }));
      // Each node crashes once, each at a later step.
      for (const victim of ['n4', 'n1', 'n2']) {
        await cluster.time.advance(step * 15);
        await cluster.crash(victim);
        await cluster.time.advance(100);
        await cluster.start(victim, victim === 'n4' ? { bootstrap: false, nodeIds: [...cluster.nodes.keys()] } : {});
        await cluster.until(() => cluster.broker('n1').cluster().catalogLeader !== undefined, 'a leader', 30_000);
      }
      await settledAs(cluster, 'n1', ['n1', 'n2', 'n4']);
      await load.append('n1', 4);
      await load.expectAllThere('n4');
      for (const id of cluster.nodes.keys()) cluster.kill(id);
    }
  });
});

describe('a topic of one replica', () => {
  test('can be expanded to three replicas, and then survives the loss of the first', async () => {
    const cluster = new SimCluster(THREE, { nodeIds: THREE });
    endLater(cluster);
    await cluster.startAll();
    await cluster.ready();
    await cluster.createTopic('t', { partitions: 4, replicas: 1 });
    const load = new Load(cluster);
    await load.append('n1', 8);
    expect(await codeOf(cluster, cluster.broker('n1').run('setReplicas', { topic: 't', replicas: 4 }))).toBe('INVALID');
    expect(await codeOf(cluster, cluster.broker('n1').run('setReplicas', { topic: 'u', replicas: 3 }))).toBe(
      'TOPIC_NOT_FOUND',
    );
    await cluster.wait(cluster.broker('n2').run('setReplicas', { topic: 't', replicas: 3 }));
    await placedOn(cluster, ['n1', 'n2', 'n3']);
    expect(await codeOf(cluster, cluster.broker('n1').run('setReplicas', { topic: 't', replicas: 1 }))).toBe('INVALID');
    cluster.kill('n2');
    await load.append('n1', 8);
    await load.expectAllThere('n1');
  });
});

describe('a node that is drained', () => {
  test('gets no leaderships or new replicas until the drain ends', async () => {
    const cluster = await born();
    const led = (id: string): number =>
      cluster
        .broker('n2')
        .cluster()
        .nodes.find((node) => node.id === id)!.partitionsLed;
    await cluster.until(() => led('n1') > 0, 'n1 leads something');
    await cluster.wait(cluster.broker('n2').run('drainNode', { node: 'n1', drained: true }));
    await cluster.until(() => led('n1') === 0, 'n1 leads nothing', 30_000);
    expect(statesSeenBy(cluster, 'n2').n1).toBe('drained');
    // Otherwise it would lead briefly, and report that to clients.
    expect(
      await codeOf(cluster, cluster.broker('n2').run('transferLeader', { topic: 't', partition: 0, to: 'n1' })),
    ).toBe('INVALID');
    await cluster.createTopic('u', { partitions: 3, replicas: 2 }, 'n2');
    const { partitions } = await cluster.wait(cluster.broker('n2').run('describeTopic', { topic: 'u' }));
    expect(partitions.flatMap(({ replicas }) => replicas)).not.toContain('n1');
    await cluster.time.advance(10_000);
    expect(led('n1')).toBe(0);
    expect(await codeOf(cluster, cluster.broker('n2').run('drainNode', { node: 'n7', drained: true }))).toBe(
      'NODE_NOT_FOUND',
    );
    await cluster.wait(cluster.broker('n2').run('drainNode', { node: 'n2', drained: true }));
    expect(await codeOf(cluster, cluster.broker('n2').run('drainNode', { node: 'n3', drained: true }))).toBe('INVALID');
    await cluster.wait(cluster.broker('n2').run('drainNode', { node: 'n1', drained: false }));
    await cluster.until(() => led('n1') > 0, 'n1 is given its leaderships back', 30_000);
  });
});

test('a replacement that is refused after it has added the new node has an unknown outcome', async () => {
  const cluster = await born();
  await cluster.createTopic('single', { partitions: 3, replicas: 1 });
  await newcomer(cluster, 'n4');
  const replace = (): Promise<object> =>
    cluster.wait(cluster.broker('n1').run('replaceNode', { node: 'n3', by: 'n4', peerAddress: 'n4:1' }));
  // The node dies after the first check, which would have refused the request without a change.
  const begun = replace();
  cluster.kill('n3');
  await expect(begun).rejects.toMatchObject({ code: 'NODE_DOWN', outcome: 'unknown' });
  expect(statesSeenBy(cluster, 'n1')).toMatchObject({ n3: 'member', n4: 'member' });
  await expect(replace()).rejects.toMatchObject({ code: 'NODE_DOWN', outcome: 'none' });
});
