/** A node that lacks a change of the catalog catches up through a peer, or serves no client. */
// @module-tag slow
import { afterEach, describe, expect, test, vi } from 'vitest';
import type { BrokerApi } from '../../src/api/index.ts';
import { Produce } from '../../src/broker/appends/produce.ts';
import { LeaderRequests } from '../../src/broker/leaders/leader-requests.ts';
import { CATALOG_GROUP } from '../../src/machines/index.ts';
import { Host, LeadershipTransfer } from '../../src/node/index.ts';
import { KEY_CHECK_MS } from '../../src/partition/index.ts';
import { CommittedEntries } from '../../src/partition/replication/committed-entries.ts';
import { crc32cPortable, encodeRecordBatch, type LogError, partitionOfKey } from '../../src/protocol/index.ts';
import { Subscription } from '../../src/server/websocket/subscription.ts';
import { append, failure, leaderOf, THREE, valuesOn } from './support/clients.ts';
import { endLater, killAll } from './support/endings.ts';
import { FaultyDisk } from './support/faulty-disk.ts';
import { segmentsOf } from './support/files.ts';
import { batchOf, SimCluster } from './support/sim-cluster.ts';

afterEach(killAll);
afterEach(() => vi.restoreAllMocks());

const CATALOG_LOG = '/data/logs/0000000000';
const ORDERS = { topic: { name: 'orders' }, partition: 0, producer: undefined, redirect: false };
const MAILS = { topic: 'orders', queue: 'mails' };
const TAKE = {
  topic: ORDERS.topic,
  partition: 0,
  queue: 'mails',
  worker: 'a'.repeat(32),
  held: [],
  settle: [],
  recordsMax: 1,
  bytesMax: 1_000,
  waitMs: 0,
  isLeaving: false,
};
const REFUSED = { code: 'NO_LEADER', outcome: 'none' };
const DEFERRED: [string, (api: BrokerApi) => Promise<unknown>][] = [
  ['delayed', (api) => api.append({ ...ORDERS, batch: batchOf(['a']), later: { delayMs: 60_000 } })],
  ['prepared', (api) => api.run('prepare', { outbox: 'shop', records: [{ topic: 'orders', value: 'a' }] })],
];

/** Three nodes: `head` leads the catalog, `stale` is the one that a test keeps from it, and `third` reaches both. */
async function scene(options = {}) {
  const cluster = new SimCluster(THREE, options);
  endLater(cluster);
  for (const node of cluster.nodes.values()) node.disk = new FaultyDisk();
  await cluster.startAll();
  await cluster.ready();
  const head = cluster.broker('n1').cluster().catalogLeader!;
  const [stale, third] = THREE.filter((id) => id !== head) as [string, string];
  const disk = cluster.node(stale).disk as FaultyDisk;
  const run = (name: string, fields: object, on = third) => cluster.wait(cluster.broker(on).run(name, { ...fields }));
  const cut = (other: string): void => {
    cluster.cut.add(`${stale}>${other}`).add(`${other}>${stale}`);
    cluster.disconnect(stale, other);
  };
  return {
    cluster,
    head,
    stale,
    third,
    run,
    cut,
    heal(): void {
      cluster.cut.clear();
      for (const other of [head, third]) cluster.connect(stale, other);
    },
    /** The catalog's log on `stale` accepts nothing more, from the leader or from a peer. */
    async fillCatalogLog(): Promise<void> {
      disk.isOutOfRoom = (_, path) => path.startsWith(CATALOG_LOG);
      // The entry whose write fails is still applied.
      await run('setRetention', { topic: 'orders', maxRecords: 1_000 });
      await cluster.time.advance(100);
    },
    freeCatalogLog(): void {
      disk.isOutOfRoom = () => false;
    },
    /** Creates `orders` with one replica of a partition on each node. @returns the partition on `stale`. */
    async createSingles(): Promise<number> {
      const request = cluster.broker(third).run('createTopic', { name: 'orders', partitions: 3, replicas: 1 });
      return (await cluster.wait(request)).partitions.find(({ replicas }) => replicas[0] === stale)!.partition;
    },
    async recreate(): Promise<void> {
      await run('deleteTopic', { topic: 'orders' });
      await run('createTopic', { name: 'orders' });
    },
    async loginAsShop(rights = {}): Promise<BrokerApi> {
      await run('setUser', { user: 'root', admin: true });
      await run('setUser', { user: 'shop', append: ['orders'], read: ['orders'], ...rights });
      const { token } = await cluster.wait(cluster.broker(third).run('createToken', { user: 'shop' }));
      const credential = { address: '10.0.0.1', protocol: 'http', isForwarded: false, token } as const;
      return await cluster.wait(Promise.resolve(cluster.broker(stale).login(credential)));
    },
  };
}

describe("a node without a link to the catalog's leader", () => {
  test('refuses a deleted user as soon as the deletion has returned, and ends its subscription', async () => {
    const { cluster, head, third, run, cut, loginAsShop } = await scene();
    await run('createTopic', { name: 'orders' });
    await run('transferLeader', { topic: 'orders', partition: 0, to: third });
    const shop = await loginAsShop();
    const reader = await cluster.wait(shop.subscribe({ ...ORDERS, start: { kind: 'earliest' }, level: 'any' }));
    const ended = failure(reader.next(1_000));
    cut(head);
    await cluster.time.advance(3_000);
    await run('deleteUser', { user: 'shop' }, head);
    const refusal = await cluster.wait(failure(shop.append({ ...ORDERS, batch: batchOf(['a']) })));
    expect(refusal.outcome).toBe('none');
    await cluster.wait(append(cluster, 'orders', ['b'], { on: third }));
    expect((await cluster.wait(ended)).code).toBe(refusal.code);
    expect(await valuesOn(cluster, third, 'orders')).toEqual(['0:b']);
  });

  test('changes and confirms the catalog through a peer, also after a restart', async () => {
    const { cluster, head, stale, run, cut } = await scene();
    await run('createTopic', { name: 'orders' });
    cut(head);
    await cluster.crash(stale);
    await cluster.start(stale);
    await cluster.time.advance(1_000);
    await run('deleteTopic', { topic: 'orders' }, stale);
    expect(await run('listTopics', { linearizable: true }, stale)).toEqual({ topics: [] });
    expect(cluster.broker(stale).cluster().catalogLeader).toBe(head);
  });

  test('is ready for as long as a peer reaches the leader', async () => {
    const { cluster, head, stale, third, cut } = await scene();
    const api = cluster.broker(stale);
    const check = () => api.readiness().find(({ name }) => name === 'catalog');
    cut(head);
    await cluster.time.advance(2_000);
    const detail = expect.stringContaining(`is led by ${head}, which this node reaches only through a peer`);
    expect(check()).toMatchObject({ isOk: true, detail });
    cut(third);
    await cluster.time.advance(100);
    expect(check()).toMatchObject({ isOk: false, detail: expect.stringContaining('has no leader') });
  });

  test('reports a deleted topic as missing, so that its clients stop retrying', async () => {
    const { cluster, head, stale, run, cut } = await scene();
    await run('createTopic', { name: 'orders' });
    cut(head);
    await cluster.time.advance(2_000);
    await run('deleteTopic', { topic: 'orders' });
    await expect(run('describeTopic', { topic: 'orders' }, stale)).rejects.toMatchObject({ code: 'TOPIC_NOT_FOUND' });
  });

  test.each([false, true])('decides on callers without a token after a restart (users: %s)', async (hasUsers) => {
    const { cluster, head, stale, run, cut } = await scene({ anonymous: 'local' });
    await cluster.crash(stale);
    cut(head);
    if (hasUsers) await run('setUser', { user: 'root', admin: true });
    await cluster.start(stale);
    await cluster.time.advance(2_000);
    const credential = { address: '127.0.0.1', protocol: 'http', isForwarded: false, token: undefined } as const;
    const login = Promise.resolve(cluster.broker(stale).login(credential));
    if (hasUsers) await expect(login).rejects.toMatchObject({ code: 'UNAUTHENTICATED' });
    else expect((await login).caller.name).toBe('anonymous');
  });

  test('gets a snapshot from a peer that has trimmed the missing entries', async () => {
    const { cluster, head, stale, third, run, cut } = await scene({ segmentBytes: 65_536 });
    const topic = 'x'.repeat(100);
    await run('createTopic', { name: topic });
    await cluster.crash(stale);
    cut(head);
    const files = () => cluster.wait(segmentsOf(cluster, third, CATALOG_LOG));
    const first = (await files())[0]!;
    let maxRecords = 0;
    while ((await files()).includes(first)) await run('setRetention', { topic, maxRecords: ++maxRecords });
    await cluster.start(stale);
    await cluster.time.advance(500);
    expect(await run('describeTopic', { topic }, stale)).toMatchObject({ retention: { maxRecords } });
  });
});

test('a revoked permission ends a subscription without credit, which learns no later tail', async () => {
  const { cluster, run, loginAsShop } = await scene();
  await run('createTopic', { name: 'orders' });
  const sent: object[] = [];
  const host = {
    broker: await loginAsShop(),
    send: (_: number, message: object) => void sent.push(message),
    sendFrame: () => void sent.push({ kind: 'data' }),
    canSend: () => true,
    canShare: () => true,
    readBytesMax: Number.POSITIVE_INFINITY,
    sentMark: () => () => true,
    isClosed: () => false,
    abort: () => undefined,
    onReadBegun: vi.fn(),
    onReadEnded: vi.fn(),
    onRead: vi.fn(),
    onEnded: vi.fn(),
    toLogError: (error: unknown) => error as LogError,
  };
  const subscription = new Subscription(host, 1, 0, false);
  void subscription.run({ ...ORDERS, start: { kind: 'earliest' }, level: 'any' });
  await cluster.time.advance(200);
  await run('setUser', { user: 'shop', append: ['orders'] });
  await cluster.wait(append(cluster, 'orders', ['a']));
  await cluster.time.advance(200);
  subscription.onHeartbeat();
  await cluster.time.advance(10);
  expect(sent).toMatchObject([
    { kind: 'position', tail: 0 },
    { kind: 'end', failure: expect.anything() },
  ]);
});

test('a node catches up from a peer while the catalog has no leader', async () => {
  const { cluster, head, stale, third, run, cut, heal } = await scene();
  await run('createTopic', { name: 'orders' });
  for (const other of [head, third]) cut(other);
  await run('setRetention', { topic: 'orders', maxRecords: 7 });
  cluster.kill(head);
  // A node that drains does not campaign, and the other one lacks an entry.
  await cluster.wait(cluster.node(third).broker!.drain());
  heal();
  await cluster.time.advance(20);
  expect(cluster.broker(stale).cluster().catalogLeader).toBeUndefined();
  expect(await run('describeTopic', { topic: 'orders' }, stale)).toMatchObject({ retention: { maxRecords: 7 } });
});

describe('a node that cannot store the catalog', () => {
  test('holds a request from the moment at which a change has returned, and refuses it after a second', async () => {
    const { cluster, stale, run, createSingles, fillCatalogLog } = await scene();
    const partition = await createSingles();
    await fillCatalogLog();
    await run('deleteTopic', { topic: 'orders' });
    const beganMs = cluster.time.nowMs;
    const appended = cluster.broker(stale).append({ ...ORDERS, partition, batch: batchOf(['a']) });
    expect(await cluster.wait(failure(appended))).toMatchObject(REFUSED);
    expect(cluster.time.nowMs - beganMs).toBeLessThanOrEqual(1_010);
  });

  test.each([
    ['stays behind', 'NO_LEADER'],
    ['catches up', 'UNAUTHENTICATED'],
  ])('gives no new job to the waiting take of a deleted user if it %s', async (how, code) => {
    const { cluster, third, run, loginAsShop, fillCatalogLog, freeCatalogLog } = await scene();
    await run('createTopic', { name: 'orders' });
    await run('transferLeader', { topic: 'orders', partition: 0, to: third });
    await run('createQueue', { topic: 'orders', queue: 'mails' });
    const shop = await loginAsShop({ admin: true });
    await fillCatalogLog();
    const answer = shop.take({ ...TAKE, waitMs: 5_000 }).catch((error: unknown) => error);
    await cluster.time.advance(50);
    await run('deleteUser', { user: 'shop' });
    await cluster.wait(append(cluster, 'orders', ['secret'], { on: third }));
    await cluster.time.advance(50);
    if (how === 'catches up') freeCatalogLog();
    expect(await cluster.wait(answer)).toMatchObject({ code, outcome: 'unknown' });
  });

  test('does not forward an append that it accepted while it was cut off', async () => {
    const { cluster, head, stale, third, run, cut, heal, fillCatalogLog } = await scene();
    await run('createTopic', { name: 'orders' });
    await fillCatalogLog();
    for (const other of [head, third]) cut(other);
    await cluster.time.advance(2_000);
    await run('setPartitions', { topic: 'orders', partitions: 2 });
    const refusal = failure(cluster.broker(stale).append({ ...ORDERS, batch: batchOf(['a']) }));
    await cluster.time.advance(100);
    heal();
    expect(await cluster.wait(refusal)).toMatchObject(REFUSED);
  });

  test('sends its clients and leaderships elsewhere, says why, and recovers with its disk', async () => {
    const { cluster, stale, third, run, fillCatalogLog, freeCatalogLog } = await scene();
    await run('createTopic', { name: 'orders' });
    await run('transferLeader', { topic: 'orders', partition: 0, to: stale });
    const api = cluster.broker(stale);
    const logouts: LogError[] = [];
    api.connected((reason) => logouts.push(reason));
    const waiting = failure(
      api.read({ ...ORDERS, start: { kind: 'earliest' }, bytesMax: 1, waitMs: 9e3, level: 'any' }),
    );
    await fillCatalogLog();
    await run('setRetention', { topic: 'orders', maxRecords: 7 });
    await cluster.time.advance(1_100);
    expect(logouts).toMatchObject([REFUSED]);
    expect(await waiting).toMatchObject({ code: 'NO_LEADER' });
    expect(() => api.connected(() => undefined)).toThrow('catalog is behind');
    expect(api.readiness().find(({ name }) => name === 'catalog')!.detail).toMatch(/^is behind, at entry \d+ of \d+/);
    expect(cluster.node(stale).metrics.get('logdrive_catalog_behind')).toBe(1);
    await cluster.time.advance(20_000);
    expect(await leaderOf(cluster, 'orders', third)).not.toBe(stale);

    freeCatalogLog();
    await cluster.ready();
    expect(await run('describeTopic', { topic: 'orders' }, stale)).toMatchObject({ retention: { maxRecords: 7 } });
    expect(cluster.node(stale).metrics.get('logdrive_catalog_behind')).toBe(0);
  });

  test('serves appends from current nodes while it leads, and checks their keys by their catalog', async () => {
    const { cluster, head, stale, third, run } = await scene();
    await run('createTopic', { name: 'first', streams: true });
    await run('createTopic', { name: 'orders', partitions: 2 });
    const peers = cluster.network.node(head)!;
    const send = peers.send.bind(peers);
    vi.spyOn(peers, 'send').mockImplementation((to, lane, group, chunks) => {
      return (to === stale && group === CATALOG_GROUP && lane === 'bulk') || send(to, lane, group, chunks);
    });
    vi.spyOn(CommittedEntries.prototype, 'take').mockReturnValue();
    await run('setPartitions', { topic: 'orders', partitions: 3, anyOrder: true });
    await cluster.time.advance(3_000);
    await run('enableStreams', { topic: 'orders' });
    await cluster.time.advance(KEY_CHECK_MS);
    vi.spyOn(LeadershipTransfer.prototype, 'attempt').mockReturnValue();
    await run('transferLeader', { topic: 'orders', partition: 0, to: stale });
    expect(await leaderOf(cluster, 'orders', third)).toBe(stale);
    const keys = Array.from({ length: 40 }, (_, at) => Buffer.from(`key ${at}`));
    const appendKeyed = (isPlaced: boolean) => {
      // With the two partitions that the leader knows, it would decide the other way.
      const key = keys.find(
        (one) => (partitionOfKey(one, 3) === 0) === isPlaced && (partitionOfKey(one, 2) === 0) !== isPlaced,
      )!;
      const batch = encodeRecordBatch([{ key, value: key }], { nowMs: 1, crc32c: crc32cPortable });
      return cluster.wait(cluster.broker(third).append({ ...ORDERS, batch }));
    };
    await expect(appendKeyed(false)).rejects.toMatchObject({ code: 'INVALID', outcome: 'none' });
    expect(await appendKeyed(true)).toMatchObject({ baseOffset: 0 });
  });

  test('keeps serving after an election, whose entry changes nothing', async () => {
    const { cluster, head, stale, run, fillCatalogLog } = await scene();
    await run('createTopic', { name: 'orders' });
    await cluster.wait(append(cluster, 'orders', ['a']));
    await fillCatalogLog();
    await cluster.wait(cluster.node(head).broker!.drain());
    await cluster.time.advance(3_000);
    expect(cluster.broker(head).cluster().catalogLeader).not.toBe(head);
    expect(await valuesOn(cluster, stale, 'orders')).toEqual(['0:a']);
  });

  test('serves again with its own catalog when no other node is left', async () => {
    const { cluster, head, stale, third, run, fillCatalogLog } = await scene();
    await run('createTopic', { name: 'orders' });
    await cluster.wait(append(cluster, 'orders', ['a']));
    await fillCatalogLog();
    await run('setRetention', { topic: 'orders', maxRecords: 7 });
    await cluster.time.advance(2_000);
    for (const other of [head, third]) cluster.kill(other);
    await cluster.time.advance(4_900);
    await expect(valuesOn(cluster, stale, 'orders')).rejects.toMatchObject(REFUSED);
    await cluster.time.advance(200);
    expect(await valuesOn(cluster, stale, 'orders')).toEqual(['0:a']);
  });
});

describe('a node that lacks a demotion and is elected after it', () => {
  async function demotionScene() {
    const received = vi.spyOn(Host.prototype, 'receive');
    const { cluster, head, stale, third, run } = await scene();
    const hosts = new Set(received.mock.contexts as Host[]);
    received.mockRestore();
    const { id: topicId } = await cluster.wait(cluster.broker(third).run('createTopic', { name: 'orders' }));
    const transferAll = async (to: string): Promise<void> => {
      for (const host of hosts) {
        for (const { groupId } of ['orders', '.later'].flatMap((name) => host.catalog.topic(name)?.partitions ?? [])) {
          const replica = host.get(groupId);
          if (replica?.role === 'leader' && replica.leader !== to) replica.transferTo(to);
        }
      }
      await cluster.time.advance(100);
      expect(await leaderOf(cluster, 'orders', third)).toBe(to);
    };
    const demoteAndElect = async (): Promise<void> => {
      await transferAll(third);
      const peers = cluster.network.node(head)!;
      const send = peers.send.bind(peers);
      vi.spyOn(peers, 'send').mockImplementation((to, lane, group, chunks) => {
        return (to === stale && group === CATALOG_GROUP && lane === 'bulk') || send(to, lane, group, chunks);
      });
      vi.spyOn(CommittedEntries.prototype, 'take').mockReturnValue();
      await run('setDemotion', { topic: 'orders', topicId, epoch: 1, reason: 'switch', clusterId: 'us' });
      await transferAll(stale);
    };
    await cluster.time.advance(100);
    await transferAll(stale);
    return { cluster, third, run, topicId, demoteAndElect };
  }

  test('refuses an append that was forwarded before the demotion', async () => {
    const { cluster, third, demoteAndElect } = await demotionScene();
    await cluster.wait(append(cluster, 'orders', ['a'], { on: third }));
    let deliver = (): void => undefined;
    vi.spyOn(Produce.prototype, 'onForwarded').mockImplementationOnce(function (this: Produce, ...call) {
      return new Promise((resolve) => {
        deliver = () => resolve(this.onForwarded(...call));
      });
    });
    const api = cluster.broker(third);
    const answer = api.append({ ...ORDERS, batch: batchOf(['b']) }).catch((error: unknown) => error);
    await cluster.time.advance(20);
    await demoteAndElect();
    deliver();
    expect(await cluster.wait(answer)).toMatchObject({ code: 'FORBIDDEN', outcome: 'none' });
    expect(await valuesOn(cluster, third, 'orders')).toEqual(['0:a']);
  });

  test.each<(typeof DEFERRED)[number]>([
    ...DEFERRED,
    ['take', (api) => api.take(TAKE)],
    ['drop', (api) => api.run('dropJobs', { ...MAILS, state: 'waiting' })],
  ])('refuses a call that was forwarded before the demotion: %s', async (_, request) => {
    const { cluster, third, run, demoteAndElect } = await demotionScene();
    await run('createQueue', MAILS);
    await cluster.wait(request(cluster.broker(third)));
    await cluster.wait(append(cluster, 'orders', ['a'], { on: third }));
    await cluster.time.advance(1_000);
    let deliver = (): void => expect.unreachable();
    vi.spyOn(LeaderRequests.prototype, 'send').mockImplementationOnce(function (
      this: typeof LeaderRequests.prototype,
      ...call
    ) {
      return new Promise((resolve) => {
        deliver = () => resolve(this.send(...call));
      });
    });
    const answer = request(cluster.broker(third)).catch((error: unknown) => error);
    await cluster.time.advance(50);
    await demoteAndElect();
    deliver();
    expect(await cluster.wait(answer)).toMatchObject({ code: 'FORBIDDEN' });
  });

  test('delivers no delayed record until the topic is reinstated', async () => {
    const { cluster, third, run, topicId, demoteAndElect } = await demotionScene();
    const defer = (value: string, delayMs: number) =>
      cluster.wait(cluster.broker(third).append({ ...ORDERS, batch: batchOf([value]), later: { delayMs } }));
    await defer('a', 1);
    await cluster.time.advance(1_000);
    await defer('b', 500);
    await demoteAndElect();
    await cluster.time.advance(3_000);
    expect(await valuesOn(cluster, third, 'orders')).toEqual(['0:a']);
    await run('setDemotion', { topic: 'orders', topicId, epoch: 2 });
    await cluster.time.advance(3_000);
    expect(await valuesOn(cluster, third, 'orders')).toEqual(['0:a', '1:b']);
  });
});

describe('a node that has missed the deletion of a topic acknowledges no record for it', () => {
  test('after a pause', async () => {
    const { cluster, stale, run, createSingles } = await scene();
    const partition = await createSingles();
    const resumeMs = cluster.time.nowMs + 3_000;
    cluster.pause(stale, 3_000);
    await run('deleteTopic', { topic: 'orders' });
    await cluster.time.advance(resumeMs - 1 - cluster.time.nowMs);
    const appended = cluster.broker(stale).append({ ...ORDERS, partition, batch: batchOf(['a']) });
    expect(await cluster.wait(failure(appended))).toMatchObject({ outcome: 'none' });
  });

  test('after a restart, before its links are up', async () => {
    const { cluster, head, stale, third, run, cut, heal, createSingles } = await scene();
    const partition = await createSingles();
    await cluster.stop(stale);
    await run('deleteTopic', { topic: 'orders' });
    for (const other of [head, third]) cut(other);
    await cluster.start(stale);
    await cluster.time.advance(100);
    const refusal = failure(cluster.broker(stale).append({ ...ORDERS, partition, batch: batchOf(['a']) }));
    await cluster.time.advance(300);
    heal();
    expect(await cluster.wait(refusal)).toMatchObject({ outcome: 'none' });
  });

  test.each(DEFERRED)('if a %s record arrives while the node is cut off', async (_, defer) => {
    const { cluster, head, stale, third, run, cut, heal, recreate } = await scene();
    await run('createTopic', { name: 'orders' });
    await cluster.wait(defer(cluster.broker(stale)));
    for (const other of [head, third]) cut(other);
    await cluster.time.advance(2_000);
    await recreate();
    const refusal = failure(defer(cluster.broker(stale)));
    await cluster.time.advance(1_200);
    heal();
    expect(await cluster.wait(refusal)).toMatchObject({ code: 'TOPIC_NOT_FOUND', outcome: 'unknown' });
  });
});

test.each(DEFERRED)('a %s record does not wait for a catalog that has no leader', async (_, defer) => {
  const { cluster, third, run } = await scene();
  await run('createTopic', { name: 'orders' });
  await cluster.wait(defer(cluster.broker(third)));
  const { receive } = Host.prototype;
  vi.spyOn(Host.prototype, 'receive').mockImplementation(function (this: Host, from, groupId, bytes) {
    if (groupId !== CATALOG_GROUP) receive.call(this, from, groupId, bytes);
  });
  await cluster.time.advance(2_000);
  const beganMs = cluster.time.nowMs;
  await cluster.wait(defer(cluster.broker(third)));
  expect(cluster.time.nowMs - beganMs).toBeLessThanOrEqual(20);
});

test('a node warns if it has acknowledged records for a topic that was deleted while it was cut off', async () => {
  const { cluster, head, stale, third, run, cut, heal } = await scene();
  const local: string[] = [];
  for (let at = 0; local.length < 3; at += 1) {
    await run('createTopic', { name: `topic-${at}`, replicas: 1 });
    if ((await leaderOf(cluster, `topic-${at}`, third)) === stale) local.push(`topic-${at}`);
  }
  const [written, idle, deletedLater] = local as [string, string, string];
  await cluster.wait(append(cluster, idle, ['before'], { on: stale }));
  for (const other of [head, third]) cut(other);
  await cluster.time.advance(3_000);
  for (const topic of [written, idle]) await run('deleteTopic', { topic });
  for (const topic of [written, deletedLater]) await cluster.wait(append(cluster, topic, ['late'], { on: stale }));
  await cluster.time.advance(2_000);
  heal();
  await cluster.time.advance(10_000);
  await run('deleteTopic', { topic: deletedLater });
  const warnings = cluster.node(stale).lines.filter(({ message }) => message.includes('this node was cut off'));
  expect(warnings).toMatchObject([{ level: 'warn', fields: { topic: written, fromOffset: 0 } }]);
});
