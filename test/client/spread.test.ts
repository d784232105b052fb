/** Which node a subscription reads from when its client knows several addresses. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { Connection } from '../../src/client/connection/connection.ts';
import type { ClientEvent } from '../../src/client/connection/events.ts';
import { utf8 } from '../../src/client/records/codec.ts';
import { failureOf, LogError } from '../../src/protocol/index.ts';
import { testBroker } from '../../src/testing/index.ts';
import type { FakeCluster } from './support/fake-cluster.ts';
import { FakePartition } from './support/fake-partition.ts';
import { batches, subscribe, take, values } from './support/reading.ts';
import { fill, type Scene, type SceneOptions, scene } from './support/setup.ts';

const SEEDS = Array.from({ length: 30 }, (_, at) => at + 1);

/** The nodes that have a connection, and those of them that have a subscription. */
function nodesOf({ cluster }: Scene): { connected: string[]; reading: string[] } {
  const connected = cluster.nodes.filter(({ sessions }) => sessions.size > 0);
  const reading = connected.filter(({ sessions }) => [...sessions].some(({ subscriptions }) => subscriptions.size > 0));
  return { connected: connected.map(({ id }) => id), reading: reading.map(({ id }) => id) };
}

/** The nodes on which 30 clients read. Each client must have closed its other connections. */
async function readingNodes(options: SceneOptions): Promise<string[]> {
  const nodes = new Set<string>();
  for (const seed of SEEDS) {
    const it = await scene({ ...options, seed });
    await it.world.run(subscribe(it).started());
    await it.world.advance(2_000);
    const { connected, reading } = nodesOf(it);
    expect(reading).toHaveLength(1);
    if (options.servers?.length !== 1) expect(connected).toEqual(reading);
    nodes.add(reading[0]!);
  }
  return [...nodes].sort();
}

/** A client whose first contact and leader is n1, and which has drawn n2. */
async function drawnAway(): Promise<Scene> {
  for (let seed = 1; ; seed++) {
    const it = await scene({ seed });
    const first = subscribe(it);
    await it.world.run(first.started());
    const [drawn] = nodesOf(it).reading;
    await first.close();
    if (drawn === 'n2') return it;
    expect(seed).toBeLessThan(SEEDS.length);
  }
}

function placeOn(cluster: FakeCluster, ...replicas: string[]): void {
  cluster.topics.get('orders')!.partitions[0] = new FakePartition(replicas[0]!, replicas);
}

describe('clients with the same list of addresses', () => {
  test('read from all nodes, over one connection each', async () => {
    expect(await readingNodes({ partitions: 3 })).toEqual(['n1', 'n2', 'n3']);
  });

  test('read only from the nodes that they were given', async () => {
    expect(await readingNodes({ servers: ['n1', 'n3'] })).toEqual(['n1', 'n3']);
    expect(await readingNodes({ servers: ['n2'] })).toEqual(['n2']);
  });

  test.each([true, false])('read only from nodes with a replica, with discover: %s', async (discover) => {
    const arrange = (cluster: FakeCluster): void => placeOn(cluster, 'n1', 'n3');
    expect(await readingNodes({ discover, arrange })).toEqual(['n1', 'n3']);
  });

  test('stay in their zone', async () => {
    const arrange = (cluster: FakeCluster): void => {
      cluster.outgoing = (_, __, message, payload) => {
        if (message.kind !== 'welcome') return undefined;
        const nodes = message.nodes.map((node) => ({ ...node, zone: node.id === 'n1' ? 'far' : 'near' }));
        return { message: { ...message, nodes }, payload };
      };
    };
    expect(await readingNodes({ zone: 'near', arrange })).toEqual(['n2', 'n3']);
  });

  test('spread over the remaining nodes when one fails', async () => {
    const moved = new Set<string>();
    for (const seed of SEEDS) {
      const it = await scene({ seed });
      await it.world.run(subscribe(it).started());
      if (nodesOf(it).reading[0] !== 'n3') continue;
      it.cluster.node('n3').kill();
      await it.world.advance(2_000);
      moved.add(nodesOf(it).reading.join());
    }
    expect([...moved].sort()).toEqual(['n1', 'n2']);
  });

  test('stay on the first node with reconnect: false', async () => {
    expect(await readingNodes({ reconnect: false })).toEqual(['n1']);
  });
});

describe('a subscription on another node than the first', () => {
  test("from 'latest' starts after the client's own appends, though that node lags", async () => {
    const it = await drawnAway();
    const orders = it.client.topic('orders', utf8);
    await it.world.run(orders.append({ value: 'before' }));
    it.cluster.node('n2').visibleTo = 0;
    const subscription = subscribe(it, { from: 'latest' });
    await it.world.run(subscription.started());
    await it.world.run(orders.append({ value: 'after' }));
    it.cluster.node('n2').visibleTo = 2;
    it.cluster.pumpAll();
    expect(await it.world.run(take(subscription, 1, 1))).toEqual(['after']);
  });

  test("is not caught up before it has the client's own appends", async () => {
    const it = await drawnAway();
    await it.world.run(it.client.topic('orders', utf8).append({ value: 'mine' }));
    it.cluster.node('n2').visibleTo = 0;
    const subscription = subscribe(it);
    await it.world.run(subscription.started());
    expect(nodesOf(it).reading).toEqual(['n2']);
    expect(subscription.tail.get(0)).toBe(1);
  });

  test('gets no records from the first node, and passes its read level to both', async () => {
    const it = await drawnAway();
    fill(it.partition, batches(2));
    it.cluster.received.length = 0;
    expect(await it.world.run(take(subscribe(it, { level: 'linearizable' }), 6))).toEqual(values(2));
    const asked = it.cluster.received.flatMap(({ node, frame: { message } }) =>
      message.kind === 'subscribe' ? `${node} ${message.level} ${message.creditBytes > 0}` : [],
    );
    expect(asked).toEqual(['n1 linearizable false', 'n2 linearizable true']);
  });

  test('reads elsewhere if that node hangs', async () => {
    for (const seed of SEEDS) {
      const it = await scene({ seed });
      it.cluster.node('n2').hang();
      fill(it.partition, batches(1));
      expect(await it.world.run(take(subscribe(it), 3), 1_300)).toEqual(values(1));
    }
  });

  test('is not used for a read with an end', async () => {
    const it = await drawnAway();
    await it.world.run(subscribe(it, { to: { offset: 5 } }).started());
    expect(nodesOf(it).reading).toEqual(['n1']);
  });
});

describe('a subscription whose node has restarted', () => {
  async function displaced() {
    const it = await drawnAway();
    const subscription = subscribe(it);
    await it.world.run(subscription.started());
    it.cluster.node('n2').kill();
    fill(it.partition, batches(2));
    await it.world.advance(100_000);
    it.cluster.node('n2').state = 'up';
    return { it, subscription };
  }

  test('returns within a minute, and continues at its position', async () => {
    const { it, subscription } = await displaced();
    await it.world.advance(62_000);
    expect(nodesOf(it)).toEqual({ connected: ['n2'], reading: ['n2'] });
    await it.world.run(it.client.topic('orders', utf8).append({ value: 'new' }));
    expect(await it.world.run(take(subscription, 7))).toEqual([...values(2), 'new']);
  });

  test('returns to a real node that has missed records', async () => {
    await using broker = await testBroker({ nodes: 3 });
    const subscribing = vi.spyOn(Connection.prototype, 'subscribe');
    onTestFinished(() => subscribing.mockRestore());
    const readingNode = (): string => (subscribing.mock.contexts.at(-1) as Connection).nodeId!;
    const client = broker.client();
    await client.admin.createTopic({ name: 'orders' });
    const orders = client.topic('orders', utf8);
    const subscription = orders.subscribe({ from: 'earliest' });
    await subscription.started();
    const drawn = await broker.kill(readingNode());
    await orders.append({ value: 'away' });
    await sleep(1_000);
    expect(readingNode()).not.toBe(drawn);
    await broker.restart();
    await sleep(61_000);
    expect(readingNode()).toBe(drawn);
    await orders.append({ value: 'back' });
    expect(await take(subscription, 2)).toEqual(['away', 'back']);
  });

  test('stays away while that node has not caught up', async () => {
    const { it } = await displaced();
    const before = nodesOf(it).reading;
    it.cluster.incoming = (session, { message }) => {
      if (message.kind !== 'request' || message.body.kind !== 'tail') return false;
      const body = { kind: 'failure', failure: failureOf(new LogError('NOT_YET')) } as const;
      session.send(0, { kind: 'response', requestId: message.requestId, body });
      return true;
    };
    await it.world.advance(120_000);
    expect(nodesOf(it).reading).toEqual(before);
    it.cluster.incoming = () => false;
    await it.world.advance(62_000);
    expect(nodesOf(it).reading).toEqual(['n2']);
  });
});

describe('the first connection', () => {
  test('closes without an event, and opens again for an append', async () => {
    const it = await drawnAway();
    const events: ClientEvent[] = [];
    void (async () => {
      for await (const event of it.client.events()) events.push(event);
    })();
    const reading = take(subscribe(it), 1);
    await it.world.advance(2_000);
    expect([nodesOf(it).connected, events]).toEqual([['n2'], []]);
    await it.world.run(it.client.topic('orders', utf8).append({ value: 'v' }));
    expect(await it.world.run(reading)).toEqual(['v']);
    expect(nodesOf(it).connected).toEqual(['n1', 'n2']);
  });

  test('stays open for a client that appends there', async () => {
    const it = await drawnAway();
    await it.world.run(it.client.topic('orders', utf8).append({ value: 'v' }));
    subscribe(it);
    await it.world.advance(2_000);
    expect(nodesOf(it)).toEqual({ connected: ['n1', 'n2'], reading: ['n2'] });
  });

  test('stays open for a request in flight', async () => {
    const it = await drawnAway();
    it.cluster.incoming = (_, { message }) => message.kind === 'request' && message.body.kind === 'read';
    void it.client.topic('orders').read({ waitMs: 5_000 });
    subscribe(it);
    await it.world.advance(1_500);
    expect(nodesOf(it)).toEqual({ connected: ['n1', 'n2'], reading: ['n2'] });
  });
});
