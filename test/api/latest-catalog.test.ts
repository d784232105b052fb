// @module-tag slow
/** A node whose catalog is behind gives no final answer from it. */
import { afterEach, expect, onTestFinished, test, vi } from 'vitest';
import { type BrokerApi, ReadScheduler } from '../../src/api/index.ts';
import { CatalogPeers } from '../../src/node/index.ts';
import { Partition } from '../../src/partition/index.ts';
import { takeJobs } from '../../src/server/http/take.ts';
import { TakeLatencies } from '../../src/server/http/take-latencies.ts';
import { withoutCatalogReports } from '../broker/support/catalog-reports.ts';
import { append, failure, started, THREE } from '../broker/support/clients.ts';
import { crashAll } from '../broker/support/endings.ts';
import { batchOf, type SimCluster } from '../broker/support/sim-cluster.ts';
import { simEnv } from '../broker/support/sim-env.ts';

afterEach(crashAll);

/** Carries out `change` while n3 is cut off, and connects it again just before `request`. */
async function behind<T>(cluster: SimCluster, change: () => Promise<unknown>, request: () => Promise<T>): Promise<T> {
  for (const id of ['n1', 'n2']) cluster.disconnect('n3', id);
  await cluster.wait(change());
  for (const id of ['n1', 'n2']) cluster.connect('n3', id);
  return await cluster.wait(request());
}

test('a topic, a partition, a queue and a user that another node has made are found at once', async () => {
  const cluster = await started(THREE);
  const [n1, n3] = [cluster.broker('n1'), cluster.broker('n3')];
  // The first use of a feature needs every node.
  await cluster.createTopic('first');
  await cluster.wait(n1.run('createQueue', { topic: 'first', queue: 'first' }));
  await cluster.wait(n1.run('setUser', { user: 'first', admin: true }));
  // A closed link makes n3 forget its leader after a random delay, and it then answers with NO_LEADER.
  using _ = vi.spyOn(Partition.prototype, 'peerDown').mockReturnValue();
  await behind(
    cluster,
    () => n1.run('createTopic', { name: 'orders', replicas: 1 }),
    () => append(cluster, 'orders', ['a'], { on: 'n3' }),
  );
  // As HTTP does before it chooses the partition of a key.
  await behind(
    cluster,
    () => n1.run('createTopic', { name: 'chats', partitions: 2, replicas: 1 }),
    () => n3.findTopic('chats'),
  );
  const position = { topic: 'orders', partition: 1, next: 0 };
  await behind(
    cluster,
    () => n1.run('setPartitions', { topic: 'orders', partitions: 2 }),
    () => n3.run('savePositions', { group: 'workers', positions: [position] }),
  );
  await behind(
    cluster,
    () => n1.run('createQueue', { topic: 'orders', queue: 'mails' }),
    () => n3.run('describeQueue', { topic: 'orders', queue: 'mails' }),
  );
  let token: string | undefined;
  const credential = { address: '10.0.0.1', protocol: 'http', isForwarded: false } as const;
  // A node that has never found its catalog current answers an unknown token with NO_LEADER during an election.
  await cluster.ready();
  const refusal = await failure(cluster.wait((async () => await n3.login({ ...credential, token: 'unknown' }))()));
  expect(refusal.code).toBe('UNAUTHENTICATED');
  const rights = await behind(
    cluster,
    async () => {
      await n1.run('setUser', { user: 'shop', read: ['orders'] });
      token = (await n1.run('createToken', { user: 'shop' })).token;
    },
    async () => (await n3.login({ ...credential, token })).run('whoami', {}),
  );
  expect(rights).toMatchObject({ name: 'shop' });
});

test('a worker of a recreated topic is served by a node that still has the old one', async () => {
  const cluster = await started(THREE);
  const [n1, n3] = [cluster.broker('n1'), cluster.broker('n3')];
  const names = { topic: 'orders', queue: 'mails' };
  const create = async (): Promise<number> => {
    const { id } = await n1.run('createTopic', { name: 'orders' });
    await n1.run('createQueue', { ...names, deadLetters: false });
    return id;
  };
  const env = simEnv(cluster.time, 1, []);
  const dependencies = {
    broker: n3,
    env,
    turns: new ReadScheduler(env),
    onRead: () => undefined,
    latencies: new TakeLatencies(),
  };
  const take = (topicId: number): Promise<string> => {
    const body = Buffer.from(JSON.stringify({ worker: 'w', topicId }));
    return takeJobs(dependencies, names, body, new AbortController().signal);
  };
  const oldId = await cluster.wait(create());
  let newId = oldId;
  const recreate = async (): Promise<void> => {
    await n1.run('deleteTopic', { topic: 'orders' });
    newId = await create();
  };
  expect(JSON.parse(await behind(cluster, recreate, () => take(newId))).topicId).toBe(newId);
  expect(await cluster.wait(failure(take(oldId)))).toMatchObject({ code: 'TOPIC_NOT_FOUND' });
});

test.each([true, false])(
  'a node that has missed the deletion of a queue creates it again (dead-letter topic exists: %s)',
  async (hasDeadLetterTopic) => {
    const cluster = await started(THREE);
    const [n1, n3] = [cluster.broker('n1'), cluster.broker('n3')];
    const names = { topic: 'orders', queue: 'mails' };
    await cluster.createTopic('orders');
    await cluster.wait(n3.run('createQueue', names));
    if (!hasDeadLetterTopic) await cluster.wait(n3.run('deleteTopic', { topic: 'orders.dead' }));
    await behind(
      cluster,
      () => n1.run('deleteQueue', names),
      () => n3.run('createQueue', names),
    );
    expect(await cluster.wait(n1.run('listQueues', { topic: 'orders' }))).toMatchObject({
      queues: [{ name: 'mails' }],
    });
  },
);

test('a node that has missed the deletion of a queue does not find it for a worker', async () => {
  const cluster = await started(THREE);
  const n1 = cluster.broker('n1');
  const names = { topic: 'orders', queue: 'mails' };
  await cluster.createTopic('orders');
  await cluster.wait(n1.run('createQueue', names));
  const shop = await shopAt(cluster, 'n3', { work: ['orders'] });
  await cluster.wait(shop.run('createQueue', names));
  const refusal = await behind(
    cluster,
    () => n1.run('deleteQueue', names),
    () => failure(shop.run('createQueue', names)),
  );
  expect(refusal.code).toBe('FORBIDDEN');
});

test.each([
  ['createQueue', { queue: 'new' }],
  ['setQueue', { queue: 'mails' }],
  ['enableStreams', {}],
])('%s sees a permission that was just revoked', async (name, fields) => {
  const cluster = await started(THREE);
  const n1 = cluster.broker('n1');
  const names = { topic: 'orders', queue: 'mails' };
  await cluster.createTopic('orders');
  await cluster.wait(n1.run('createQueue', names));
  const shop = await shopAt(cluster, 'n3', { manage: ['*'] });
  const refusal = await behind(
    cluster,
    () => n1.run('setUser', { user: 'shop', manage: [], append: ['orders'] }),
    () => failure(shop.run(name, { topic: 'orders', ...fields })),
  );
  expect(refusal.code).toBe('FORBIDDEN');
});

test.each(['createQueue', 'setQueue'])('%s refuses a compacted dead-letter topic that is new', async (name) => {
  const cluster = await started(THREE);
  const [n1, n3] = [cluster.broker('n1'), cluster.broker('n3')];
  await cluster.createTopic('orders');
  await cluster.wait(n1.run('createQueue', { topic: 'orders', queue: name === 'setQueue' ? 'mails' : 'other' }));
  const refusal = await behind(
    cluster,
    () => n1.run('createTopic', { name: 'latest', compaction: {}, replicas: 1 }),
    () => failure(n3.run(name, { topic: 'orders', queue: 'mails', deadLetters: 'latest' })),
  );
  expect(refusal).toMatchObject({ code: 'INVALID', message: expect.stringContaining('is compacted') });
});

test('a queue is found although the catalog has no leader', async () => {
  const cluster = await started(THREE);
  const n1 = cluster.broker('n1');
  const names = { topic: 'orders', queue: 'mails' };
  await cluster.createTopic('orders');
  await cluster.wait(n1.run('createQueue', names));
  for (const id of ['n2', 'n3']) await cluster.crash(id);
  await cluster.time.advance(3_000);
  expect(await cluster.wait(n1.run('createQueue', names))).toMatchObject({ name: 'mails' });
});

test('what does not exist is refused at once, and soon without a majority', async () => {
  const cluster = await started(THREE);
  const refusal = (): Promise<unknown> =>
    cluster.wait(failure(cluster.broker('n3').run('describeTopic', { topic: 'no' })));
  let sinceMs = cluster.time.nowMs;
  expect(await refusal()).toMatchObject({ code: 'TOPIC_NOT_FOUND' });
  expect(cluster.time.nowMs - sinceMs).toBeLessThan(100);
  await cluster.crash('n1');
  await cluster.crash('n2');
  sinceMs = cluster.time.nowMs;
  expect(await refusal()).toMatchObject({ code: 'NO_LEADER' });
  expect(cluster.time.nowMs - sinceMs).toBeLessThan(3_000);
});

test('a node that is cut off does not call a new topic, partition or queue missing', async () => {
  const cluster = await started(THREE);
  const [n1, n3] = [cluster.broker('n1'), cluster.broker('n3')];
  await cluster.createTopic('orders');
  // The first use of a feature needs every node.
  await cluster.wait(n1.run('createQueue', { topic: 'orders', queue: 'first', deadLetters: false }));
  await cluster.wait(n3.run('describeQueue', { topic: 'orders', queue: 'first' }));
  for (const id of ['n1', 'n2']) cluster.disconnect('n3', id);
  await cluster.time.advance(3_000);
  await cluster.wait(n1.run('createQueue', { topic: 'orders', queue: 'mails', deadLetters: false }));
  await cluster.wait(n1.run('setPartitions', { topic: 'orders', partitions: 2 }));
  await cluster.wait(n1.run('createTopic', { name: 'chats' }));
  const take = { worker: 'w', held: [], settle: [], recordsMax: 1, bytesMax: 1_000, waitMs: 0, isLeaving: false };
  const requests: readonly (() => Promise<unknown>)[] = [
    () => n3.take({ ...take, topic: { name: 'orders' }, partition: 0, queue: 'mails' }),
    () => n3.take({ ...take, topic: { name: 'orders' }, partition: 1, queue: 'first' }),
    () => n3.run('describeTopic', { topic: 'chats' }),
    () => n3.subscribe({ topic: { name: 'chats' }, partition: 0, start: { kind: 'offset', offset: 0 }, level: 'any' }),
    () => n3.tail({ name: 'chats' }, 0),
  ];
  for (const request of requests) {
    expect(await cluster.wait(failure(request()))).toMatchObject({ code: 'NO_LEADER', retriable: true });
  }
  for (const id of ['n1', 'n2']) cluster.connect('n3', id);
  await cluster.ready();
  expect(await cluster.wait(requests[0]!())).toMatchObject({ taken: [] });
});

test('a stale leader accepts an append that a current node forwards', async () => {
  withoutCatalogReports();
  // A promotion would wait for the reports of a majority.
  const flushes = vi.spyOn(CatalogPeers.prototype, 'flushApplied').mockResolvedValue(true);
  onTestFinished(() => flushes.mockRestore());
  const cluster = await started(THREE);
  const catalogLeader = cluster.broker('n1').cluster().catalogLeader!;
  const [entry, lagging] = THREE.filter((id) => id !== catalogLeader) as [string, string];
  const run = (name: string, fields: Record<string, unknown>): Promise<object> =>
    cluster.wait(cluster.broker(entry).run(name, fields));
  const mirror = { source: 'eu:4437', clusterId: 'eu', topicId: 900, epoch: 1 };
  const timelines = [{ clusterId: 'eu', number: 900, firstOffsets: [] }];
  await run('createTopic', { name: 'orders', mirror, timelines });
  await run('transferLeader', { topic: 'orders', partition: 0, to: entry });
  cluster.disconnect(lagging, catalogLeader);
  await run('promoteTopic', { topic: 'orders' });
  await run('transferLeader', { topic: 'orders', partition: 0, to: lagging });
  const appended = append(cluster, 'orders', ['a'], { on: entry });
  await cluster.time.advance(20);
  cluster.connect(lagging, catalogLeader);
  expect(await cluster.wait(appended)).toMatchObject({ baseOffset: 0 });
});

/** Creates the user `shop`, and logs it in at `node`. */
async function shopAt(cluster: SimCluster, node: string, rights: object): Promise<BrokerApi> {
  const n1 = cluster.broker('n1');
  await cluster.wait(n1.run('setUser', { user: 'root', admin: true }));
  await cluster.wait(n1.run('setUser', { user: 'shop', ...rights }));
  const { token } = await cluster.wait(n1.run('createToken', { user: 'shop' }));
  const credential = { address: '10.0.0.1', protocol: 'http', isForwarded: false, token } as const;
  return await cluster.wait(Promise.resolve(cluster.broker(node).login(credential)));
}

test('a node that is cut off refuses a new permission or setting only for now', async () => {
  const cluster = await started(THREE);
  const [n1, n3] = [cluster.broker('n1'), cluster.broker('n3')];
  const names = { topic: 'orders', queue: 'mails' };
  await cluster.createTopic('orders');
  await cluster.createTopic('chats');
  // The first use of a feature needs every node.
  await cluster.wait(n1.run('createTopic', { name: 'first' }));
  await cluster.wait(n1.run('createQueue', { ...names, deadLetters: false }));
  await cluster.wait(n1.run('savePositions', { group: 'g', positions: [{ topic: 'orders', partition: 0, next: 0 }] }));
  await cluster.wait(n1.run('enableStreams', { topic: 'first' }));
  const shop = await shopAt(cluster, 'n3', { read: ['orders'] });
  const where = { topic: { name: 'orders' }, partition: 0 };
  const take = { worker: 'w', held: [], settle: [], recordsMax: 0, bytesMax: 1_000, waitMs: 0, isLeaving: false };
  const requests: readonly (() => Promise<unknown>)[] = [
    () => shop.append({ ...where, batch: batchOf(['a']), producer: undefined, redirect: false }),
    () => shop.take({ ...where, ...take, queue: 'mails' }),
    () => shop.run('syncConsumer', { group: 'g', consumer: 'c', topics: ['orders'] }),
    () => shop.run('removeConsumer', { group: 'g', consumer: 'c' }),
    () => n3.streamEnds('chats', 'u1'),
  ];
  const codes = (): Promise<string[]> =>
    cluster.wait(Promise.all(requests.map(async (request) => (await failure(request())).code)));
  expect(await codes()).toEqual(['FORBIDDEN', 'FORBIDDEN', 'FORBIDDEN', 'FORBIDDEN', 'INVALID']);
  for (const id of ['n1', 'n2']) cluster.disconnect('n3', id);
  await cluster.time.advance(3_000);
  await cluster.wait(n1.run('setUser', { user: 'shop', read: ['*'], append: ['*'], work: ['*'], names: ['g'] }));
  await cluster.wait(n1.run('enableStreams', { topic: 'chats' }));
  expect(await codes()).toEqual(requests.map(() => 'NO_LEADER'));
  for (const id of ['n1', 'n2']) cluster.connect('n3', id);
  await cluster.ready();
  for (const request of requests) await cluster.wait(request());
});

test('a node that is cut off does not call the first group missing', async () => {
  const cluster = await started(THREE);
  const [n1, n3] = [cluster.broker('n1'), cluster.broker('n3')];
  await cluster.createTopic('orders');
  // The first use of a feature needs every node.
  await cluster.wait(n1.run('createQueue', { topic: 'orders', queue: 'first', deadLetters: false }));
  for (const id of ['n1', 'n2']) cluster.disconnect('n3', id);
  await cluster.time.advance(3_000);
  await cluster.wait(n1.run('savePositions', { group: 'g', positions: [{ topic: 'orders', partition: 0, next: 0 }] }));
  expect(await cluster.wait(failure(n3.run('describeGroup', { group: 'g' })))).toMatchObject({ code: 'NO_LEADER' });
});

test('a node that lacks a topic lets no unauthorized user delete the groups that read it', async () => {
  const cluster = await started(THREE);
  const catalogLeader = cluster.broker('n1').cluster().catalogLeader!;
  const [entry, lagging] = THREE.filter((id) => id !== catalogLeader) as [string, string];
  const save = (group: string, topic: string): Promise<object> =>
    cluster.wait(cluster.broker(entry).run('savePositions', { group, positions: [{ topic, partition: 0, next: 0 }] }));
  await cluster.createTopic('orders');
  await save('first', 'orders');
  const shop = await shopAt(cluster, lagging, { names: ['*'] });
  cluster.disconnect(lagging, catalogLeader);
  await cluster.wait(cluster.broker(entry).run('createTopic', { name: 'secret' }));
  // The lagging node reaches the coordinators of some of these groups.
  const groups = ['a', 'b', 'c', 'd', 'e', 'f'];
  for (const group of groups) await save(group, 'secret');
  await cluster.wait(Promise.allSettled(groups.map((group) => shop.run('deleteGroup', { group }))));
  const listed = await cluster.wait(cluster.broker(entry).run('listGroups', {}));
  expect(listed.groups.map(({ group }) => group)).toEqual([...groups, 'first']);
});
