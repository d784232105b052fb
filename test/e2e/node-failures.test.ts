/**
 * The times of "When a node fails" in docs/reference/client/connecting.md, for each failure, way to connect and kind of
 * work.
 */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, onTestFinished, test } from 'vitest';
import { type Client, type ConnectOptions, connectWith, json, nodePlatform } from '../../src/client/index.ts';
import { eventually } from '../support/eventually.ts';
import { FrontedCluster, IDS } from './support/fronted-cluster.ts';

const PROMISED_MS = 10_000;
const PARTITIONS = [0, 1, 2];

async function open(servers: string | string[], options: ConnectOptions = {}, warnings: string[] = []) {
  const client = await connectWith({ ...nodePlatform, warn: (line) => void warnings.push(line) }, servers, options);
  onTestFinished(() => client.close());
  return client;
}

const MOVES = 'returns at another address';
const FAILURES: Record<string, (cluster: FrontedCluster) => unknown> = {
  'is killed': (cluster) => cluster.set('n1', 'killed'),
  hangs: (cluster) => cluster.set('n1', 'hung'),
  'is cut off': (cluster) => cluster.set('n1', 'cut off'),
  [MOVES]: (cluster) => cluster.move('n1'),
  'returns with an unknown CA': (cluster) => cluster.set('n1', 'untrusted'),
};

const behindBalancer = (noticeMs: number) => ({
  way: `a balancer that needs ${noticeMs} ms`,
  servers: (cluster: FrontedCluster) => cluster.balancer(noticeMs),
  discover: false,
  extraMs: noticeMs,
});

const WAYS: {
  way: string;
  servers(cluster: FrontedCluster): string[] | Promise<string>;
  discover?: boolean;
  extraMs?: number;
}[] = [
  { way: 'a list', servers: (cluster) => IDS.map((id) => cluster.address(id)) },
  { way: 'a list without discovery', servers: (cluster) => IDS.map((id) => cluster.address(id)), discover: false },
  { way: 'one address', servers: (cluster) => [cluster.address('n1')] },
  { way: 'a DNS name', servers: (cluster) => cluster.dnsName() },
  { way: 'a DNS name without discovery', servers: (cluster) => cluster.dnsName(), discover: false },
  behindBalancer(2_000),
  behindBalancer(20_000),
];

/** Each calls `done` with a partition in which it has made progress, and the time at which that work became due. */
const WORK: Record<
  string,
  (client: Client, name: string, done: (partition: number, dueMs: number) => void) => Promise<unknown>
> = {
  appends: (client, _, done) =>
    Promise.all(
      PARTITIONS.map(async (partition) => {
        for (let dueMs = Date.now(); client.state !== 'closed'; await sleep(1_000)) {
          const ack = await client
            .topic('own', json())
            .append({ partition, value: 0 })
            .catch(() => undefined);
          if (ack === undefined) continue;
          done(partition, dueMs);
          dueMs = Date.now() + 1_000;
        }
      }),
    ),
  async tails(client, _, done) {
    for await (const { partition, value } of client.topic('orders', json<number>()).subscribe()) done(partition, value);
  },
  async group(client, group, done) {
    for await (const { partition, value } of client.topic('orders', json<number>()).subscribe({ group }))
      done(partition, value);
  },
  async jobs(client, name, done) {
    await client.admin.ensureQueue({ topic: 'orders', name });
    await client
      .topic('orders', json<number>())
      .queue(name)
      .work(({ partition, value }) => done(partition, value)).closed;
  },
};

test.each([...Object.keys(FAILURES).map((failure) => ['busy', failure]), ['idle', 'hangs'], ['idle', 'is cut off']])(
  '%s clients continue in time when their node %s',
  async (load, failure) => {
    const cluster = await FrontedCluster.start(failure === MOVES ? ['n1'] : []);
    const healthy = await open(cluster.address('n2'), { discover: false });
    for (const name of ['orders', 'own']) await healthy.admin.createTopic({ name, partitions: 3 });
    const cells = [];
    for (const { way, servers, discover = true, extraMs = 0 } of WAYS) {
      const addresses = await servers(cluster);
      for (const [work, run] of Object.entries(WORK)) {
        const cell = { way, work, limitMs: PROMISED_MS + extraMs, waitedMs: 0, lastMs: [0, 0, 0], error: undefined };
        run(await open(addresses, { discover }), `cell-${cells.length}`, (partition, dueMs) => {
          cell.waitedMs = Math.max(cell.waitedMs, Date.now() - dueMs);
          cell.lastMs[partition] = Math.max(cell.lastMs[partition]!, dueMs);
        }).catch((error) => {
          cell.error = error;
        });
        cells.push(cell);
      }
    }
    const feed = async (seconds: number): Promise<void> => {
      const appends = [];
      for (let second = 0; second < seconds; second++, await sleep(1_000)) {
        for (const partition of PARTITIONS)
          appends.push(healthy.topic('orders', json()).append({ partition, value: Date.now() }));
      }
      await Promise.all(appends);
    };
    await feed(4);
    expect((await healthy.admin.describeTopic('orders')).partitions.map(({ leader }) => leader)).toContain('n1');
    if (load === 'idle') await sleep(3_500);
    const failed = FAILURES[failure]!(cluster);
    // Idle clients must have recovered before the next record gives them a reason.
    const quietMs = load === 'idle' ? PROMISED_MS - 1_000 : 0;
    await sleep(quietMs);
    await Promise.all([failed, feed(32 - quietMs / 1_000)]);
    const late = cells.filter(
      ({ work, waitedMs, limitMs, lastMs, error }) =>
        error !== undefined ||
        waitedMs + (work === 'appends' ? 0 : quietMs) > limitMs ||
        Date.now() - Math.min(...lastMs) > 1_500,
    );
    expect(late).toEqual([]);
  },
);

test('a client follows its nodes when all move within seconds, and forgets the addresses that it had discovered', async () => {
  const cluster = await FrontedCluster.start(IDS);
  const former = IDS.map((id) => cluster.address(id));
  const clients = [await open(former), await open(former.toReversed()), await open(former[0]!)];
  await clients[0]!.admin.createTopic({ name: 'orders' });
  for (const id of IDS) await cluster.move(id).then(() => sleep(4_000));
  for (const client of clients) await client.topic('orders', json()).append({ value: 1 });
  await sleep(40_000);
  for (const id of IDS) cluster.set(id, 'killed');
  const { message } = await clients[2]!.admin.cluster().catch((error) => error);
  expect(former.map((address) => message.includes(address))).toEqual([true, false, false]);
});

test.each(['hung', 'untrusted', 'killed'] as const)(
  'connect() passes over the first addresses of a name if one is %s',
  async (state) => {
    const cluster = await FrontedCluster.start();
    cluster.set('n1', state);
    cluster.set('n2', 'untrusted');
    expect((await (await open(await cluster.dnsName(), { discover: false })).admin.cluster()).nodeId).toBe('n3');
  },
);

test('a client that trusts no node says why after ten seconds, once per outage', async () => {
  const cluster = await FrontedCluster.start();
  const warnings: string[] = [];
  const client = await open(cluster.address('n1'), { discover: false }, warnings);
  for (const count of [0, 1]) {
    cluster.set('n1', 'untrusted');
    await sleep(9_900);
    expect(warnings).toHaveLength(count);
    await sleep(15_000);
    expect(warnings.slice(count)).toEqual([expect.stringMatching(/^logdrive: Waiting for the cluster: .*TLS/)]);
    cluster.set('n1', 'up');
    await client.admin.cluster();
  }
});

test('a long poll that has failed over late ends at its time', async () => {
  const cluster = await FrontedCluster.start();
  const client = await open(cluster.address('n1'));
  await client.admin.createTopic({ name: 'orders' });
  const poll = client.topic('orders').read({ waitMs: 30_000 });
  await sleep(20_000);
  cluster.set('n1', 'killed');
  expect((await poll).records).toEqual([]);
});

test('a wait for a lock survives a late failover', async () => {
  const cluster = await FrontedCluster.start();
  const held = await (await open(cluster.address('n2'))).lock('report');
  const waiting = (await open(cluster.address('n1'))).lock('report', { sessionMs: 60_000 });
  await sleep(12_000);
  cluster.set('n1', 'killed');
  await sleep(20_000);
  await held.release();
  expect((await waiting).token).toBeGreaterThan(held.token);
});

describe('a node that is cut off', () => {
  test('sends away a client without retries, whose next call works', async () => {
    const cluster = await FrontedCluster.start();
    const client = await open(await cluster.balancer(6_000), { discover: false, reconnect: false });
    await client.admin.createTopic({ name: 'orders' });
    cluster.set('n1', 'cut off');
    for (let call = 0; call < 200; call++, await sleep(50)) await client.admin.cluster();
    expect(await client.topic('orders', json()).append({ value: 1 })).toMatchObject({ offset: 0 });
  });

  test('ends a long poll that waits for a leader', async () => {
    const cluster = await FrontedCluster.start();
    const client = await open(await cluster.balancer(2_000), { discover: false });
    await client.admin.createTopic({ name: 'orders' });
    const orders = client.topic('orders', json());
    await orders.append({ value: 1 });
    cluster.set('n1', 'cut off');
    const cutMs = Date.now();
    await sleep(1_000);
    expect((await orders.read({ level: 'linearizable', waitMs: 30_000 })).records).toHaveLength(1);
    expect(Date.now() - cutMs).toBeLessThan(PROMISED_MS);
  });

  test('keeps serving its clients while the balancer admits no connection, because no node is ready', async () => {
    const cluster = await FrontedCluster.start();
    const client = await open(await cluster.balancer(1_000), { discover: false });
    await client.admin.createTopic({ name: 'orders' });
    const orders = client.topic('orders', json());
    await orders.append({ value: 1 });
    await sleep(1_000);
    for (const id of IDS) cluster.set(id, 'cut off');
    for (let call = 0; call < 20; call++, await sleep(1_000)) {
      expect((await orders.read({ level: 'any' })).records).toHaveLength(1);
    }
    for (const id of ['n2', 'n3']) cluster.set(id, 'up');
    expect(await orders.append({ value: 2 })).toMatchObject({ offset: 1 });
  });

  test('is left by a new client whose DNS name leads to it', async () => {
    const cluster = await FrontedCluster.start();
    const name = await cluster.dnsName();
    await (await open(name)).admin.createTopic({ name: 'orders' });
    cluster.set('n1', 'cut off');
    await sleep(60_000);
    const client = await open(name, { discover: false });
    const beganMs = Date.now();
    expect((await client.admin.cluster()).nodeId).toBe('n1');
    await client.topic('orders', json()).append({ value: 1 });
    expect(Date.now() - beganMs).toBeLessThan(PROMISED_MS);
  });

  test('ends the long polls for records and results of a client that has seen the other nodes fail', async () => {
    const cluster = await FrontedCluster.start();
    const client = await open(IDS.map((id) => cluster.address(id)));
    const queue = await client.queue('mails', { partitions: 3 });
    const jobs = await Promise.all(PARTITIONS.map((partition) => queue.enqueue({ partition, value: 1 })));
    for (const id of ['n2', 'n3']) {
      await sleep(1_000);
      cluster.set(id, 'untrusted');
      cluster.set(id, 'up');
    }
    await sleep(2_000);
    const healthy = await open(cluster.address('n2'), { discover: false });
    const poll = async () => {
      const page = { partition: 0, from: { offset: 1 }, waitMs: 30_000, level: 'any' } as const;
      while ((await client.topic('mails').read(page)).records.length === 0);
    };
    const waits = [poll(), ...jobs.map(({ id }) => queue.result(id))];
    const worked = await healthy.queue('mails');
    await sleep(100);
    cluster.set('n1', 'cut off');
    const cutMs = Date.now();
    worked.work(() => 'done');
    await Promise.all([worked.enqueue({ partition: 0, value: 2 }), ...waits]);
    expect(Date.now() - cutMs).toBeLessThan(PROMISED_MS);
  });

  test('finishes its calls if it has recovered by the time that it is replaced', async () => {
    const cluster = await FrontedCluster.start();
    let sockets = 0;
    const openSocket = () => nodePlatform.openSocket(`ws://${cluster.address(sockets++ === 0 ? 'n1' : 'n2')}/v1/ws`);
    const client = await connectWith({ ...nodePlatform, openSocket }, 'balancer', {
      discover: false,
      reconnect: false,
    });
    onTestFinished(() => client.close());
    await client.admin.createTopic({ name: 'orders' });
    for (const id of IDS) cluster.set(id, 'cut off');
    await sleep(80_000);
    for (const id of IDS) cluster.set(id, 'up');
    await sleep(3_000);
    expect((await client.admin.cluster()).nodeId).toBe('n1');
    expect((await client.topic('orders').read({ waitMs: 30_000 })).records).toEqual([]);
    expect((await client.admin.cluster()).nodeId).toBe('n2');
  });

  test('is left for an address that was never dialed, even if it is only a follower', async () => {
    const cluster = await FrontedCluster.start();
    const { partitions } = await (await open(cluster.address('n1'))).admin.createTopic({ name: 'orders' });
    const leader = partitions[0]!.leader!;
    const follower = IDS.find((id) => id !== leader)!;
    const client = await open([cluster.address(follower), cluster.address(leader)], { discover: false });
    await client.topic('orders').read({ level: 'any' });
    cluster.set(follower, 'cut off');
    await (await open(cluster.address(leader))).topic('orders', json()).append({ value: 1 });
    await sleep(PROMISED_MS);
    expect((await client.topic('orders').read({ level: 'any' })).records).toHaveLength(1);
  });

  test('still serves a topic that only it stores', async () => {
    const cluster = await FrontedCluster.start();
    const client = await open(IDS.map((id) => cluster.address(id)));
    const { partitions } = await client.admin.createTopic({ name: 'orders', replicas: 1 });
    const orders = client.topic('orders', json());
    await orders.append({ value: 0 });
    const records = orders.subscribe({ from: { offset: 1 } })[Symbol.asyncIterator]();
    cluster.set(partitions[0]!.replicas[0]!, 'cut off');
    for (let value = 1; value < 100; value++, await sleep(150)) {
      await orders.append({ value });
      expect((await records.next()).value.value).toBe(value);
    }
    const calledMs = Date.now();
    await orders.subscribe({ to: 'tail', signal: AbortSignal.timeout(20_000) }).started();
    expect(Date.now() - calledMs).toBeLessThan(PROMISED_MS);
  });

  test.each(['killed', 'hung'] as const)(
    'keeps serving reads when the others are %s, and all of it when they return',
    async (state) => {
      const cluster = await FrontedCluster.start();
      const client = await open(IDS.map((id) => cluster.address(id)));
      await client.admin.createTopic({ name: 'orders' });
      const orders = client.topic('orders', json());
      await orders.append({ value: 1 });
      await sleep(1_000);
      for (const id of ['n1', 'n2']) cluster.set(id, state);
      await sleep(10_000);
      const beganMs = Date.now();
      for (let call = 0; call < 200; call++, await sleep(100)) {
        expect((await orders.read({ level: 'any' })).records).toHaveLength(1);
      }
      // The pauses take 20 s, and the first read needs 3 s to give up on a hung node.
      expect(Date.now() - beganMs).toBeLessThan(24_000);
      for (const id of ['n1', 'n2']) cluster.set(id, 'up');
      await eventually(async () => (await orders.append({ value: 2 })).offset === 1, { what: 'an append' });
    },
  );
});
