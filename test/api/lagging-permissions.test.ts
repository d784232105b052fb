/**
 * A permission check that depends on a setting of a topic does not pass because this node's catalog lags, or because
 * the setting changes while a record is deferred. Nor does such a node defer records for a topic that is gone.
 */
// @module-tag slow
import { afterEach, describe, expect, test, vi } from 'vitest';
import type { AppendResult, BrokerApi } from '../../src/api/index.ts';
import { ReadLevels } from '../../src/node/read-levels.ts';
import {
  crc32cPortable,
  DEAD_LETTER_HEADER,
  decodeRecords,
  encodeRecordBatch,
  GONE_HEADER,
  type HeaderTexts,
  LogError,
  MARKER_HEADER,
  ORIGIN_HEADER,
  type ProducerTuple,
  QUEUE_HEADER,
} from '../../src/protocol/index.ts';
import { failure, PRODUCER, started, THREE } from '../broker/support/clients.ts';
import { crashAll } from '../broker/support/endings.ts';

afterEach(crashAll);

const WHERE = { topic: { name: 'orders' }, partition: 0 };
const QUEUE = { topic: 'orders', queue: 'mails' };

/** Starts a cluster in which the user `shop` is logged in at a node that leads neither the catalog nor `orders`. */
async function sceneWith(rights: object) {
  const cluster = await started(THREE);
  const catalogLeader = cluster.broker('n1').cluster().catalogLeader!;
  const [current, lagging] = THREE.filter((id) => id !== catalogLeader) as [string, string];
  const admin = cluster.broker(current);
  const run = (name: string, fields: Record<string, unknown>): Promise<object> => cluster.wait(admin.run(name, fields));
  // The first use of a feature needs every node.
  await run('createTopic', { name: 'first', streams: true });
  await run('createQueue', { topic: 'first', queue: 'first', deadLetters: false });
  await run('createTopic', { name: 'orders' });
  await run('transferLeader', { topic: 'orders', partition: 0, to: current });
  await run('setUser', { user: 'root', admin: true });
  await run('setUser', { user: 'shop', ...rights });
  const { token } = await cluster.wait(admin.run('createToken', { user: 'shop' }));
  const credential = { address: '10.0.0.1', protocol: 'http', isForwarded: false, token } as const;
  return {
    cluster,
    admin,
    run,
    shop: await cluster.wait(Promise.resolve(cluster.broker(lagging).login(credential))),
    /** Cuts the link between the user's node and the catalog's leader, but not that to the leader of `orders`. */
    async lag(): Promise<void> {
      await cluster.wait(cluster.broker(lagging).run('listTopics', { linearizable: true }));
      cluster.disconnect(lagging, catalogLeader);
    },
    /** Like lag(), but the link stays open, so the node keeps sending its requests to the catalog's leader. */
    async lagSilently(): Promise<void> {
      await cluster.wait(cluster.broker(lagging).run('listTopics', { linearizable: true }));
      cluster.cut.add(`${catalogLeader}>${lagging}`);
    },
    killCatalogLeader: (): void => cluster.kill(catalogLeader),
    async reconnect(): Promise<void> {
      cluster.connect(lagging, catalogLeader);
      await cluster.ready();
    },
    /** Returns the names of the headers of each record in `orders`. */
    async storedHeaders(): Promise<string[][]> {
      const read = { ...WHERE, start: { kind: 'earliest' }, bytesMax: 1e6, waitMs: 0, level: 'linearizable' } as const;
      const { batches } = await cluster.wait(admin.read(read));
      return batches.flatMap((batch) => decodeRecords(batch)).map(({ headers }) => headers.map(({ key }) => key));
    },
  };
}

function batchWith(texts: HeaderTexts): Uint8Array {
  const headers = Object.entries(texts).map(([key, text]) => ({ key, value: Buffer.from(text) }));
  const record = { key: Buffer.from('ann'), value: Buffer.from(MARKER_HEADER in texts ? '' : 'value'), headers };
  return encodeRecordBatch([record], { nowMs: 1, crc32c: crc32cPortable });
}

function append(api: BrokerApi, texts: HeaderTexts, producer?: ProducerTuple): Promise<AppendResult> {
  return api.append({ ...WHERE, batch: batchWith(texts), producer, redirect: false });
}

test('a user who may only append deletes no stream of a topic that has just got streams', async () => {
  const { cluster, admin, run, shop, lag, storedHeaders } = await sceneWith({ append: ['orders'] });
  await lag();
  await run('enableStreams', { topic: 'orders' });
  await cluster.wait(append(admin, { [MARKER_HEADER]: 'create' }));
  const deletion = () => cluster.wait(failure(append(shop, { [MARKER_HEADER]: 'close', [GONE_HEADER]: 'true' })));
  expect(await deletion()).toMatchObject({ code: 'FORBIDDEN' });
  expect(await storedHeaders()).toEqual([[MARKER_HEADER]]);
});

test.each([
  [{ [MARKER_HEADER]: 'close', [GONE_HEADER]: 'true' }, [GONE_HEADER]],
  [{ [MARKER_HEADER]: 'create' }, []],
  [{ [MARKER_HEADER]: 'close' }, [MARKER_HEADER]],
])('a user who may only append defers %j past the switch to streams as %j', async (headers, stored) => {
  const { cluster, run, shop, storedHeaders } = await sceneWith({ append: ['orders'], names: ['*'] });
  const request = { ...WHERE, batch: batchWith(headers), producer: undefined, redirect: false };
  await cluster.wait(shop.append({ ...request, later: { delayMs: 60_000 } }));
  const records = [{ topic: 'orders', key: 'bob', value: '', headers }];
  const { id } = await cluster.wait(shop.run('prepare', { outbox: 'shop', records }));
  await run('enableStreams', { topic: 'orders' });
  await cluster.wait(shop.run('decide', { outbox: 'shop', id, verdict: 'commit', waitMs: 1_000 }));
  await cluster.time.advance(62_000);
  expect(await storedHeaders()).toEqual([stored, stored]);
});

test.each([
  [ORIGIN_HEADER, QUEUE],
  [QUEUE_HEADER, QUEUE],
  [DEAD_LETTER_HEADER, { topic: 'first', queue: 'second', deadLetters: 'orders' }],
])('a user who may only append stores no header %s once a queue reserves it', async (header, queue) => {
  const { cluster, run, shop, lag, storedHeaders } = await sceneWith({ append: ['orders'] });
  await run('transferLeader', { topic: 'first', partition: 0, to: cluster.broker('n1').cluster().catalogLeader });
  await lag();
  await run('createQueue', { deadLetters: false, ...queue });
  await cluster.wait(append(shop, { [header]: '1-0-0', a: '' }));
  expect(await storedHeaders()).toEqual([['a']]);
});

test("only a record with a reserved header needs the catalog's leader", async () => {
  const { cluster, shop, storedHeaders } = await sceneWith({ append: ['orders'] });
  const unreachable = vi.spyOn(ReadLevels.prototype, 'catchUpWithCatalog').mockRejectedValue(new LogError('NO_LEADER'));
  const [forged, plain] = [append(shop, { [ORIGIN_HEADER]: '1-0-0', a: '' }), append(shop, { b: '' })];
  expect(await cluster.wait(failure(forged))).toMatchObject({ code: 'NO_LEADER', outcome: 'none' });
  await cluster.wait(plain);
  unreachable.mockRestore();
  expect(await storedHeaders()).toEqual([['b']]);
});

test('appends keep their order while some wait for the catalog', async () => {
  const { cluster, shop, storedHeaders } = await sceneWith({ append: ['orders'] });
  const names = ['a', ORIGIN_HEADER, 'b', 'c', DEAD_LETTER_HEADER, 'd'];
  const appends = names.map((name, sequence) => append(shop, { [name]: '' }, { id: PRODUCER, epoch: 0, sequence }));
  await cluster.wait(Promise.all(appends));
  expect(await storedHeaders()).toEqual(names.map((name) => [name]));
  expect(shop.caller.inflightBytes).toBe(0);
});

test('a user who may only append prepares no header that a new queue reserves', async () => {
  const { cluster, run, shop, lag, storedHeaders } = await sceneWith({ append: ['orders'], names: ['*'] });
  const records = [{ topic: 'orders', value: 'value', headers: { [ORIGIN_HEADER]: '1-0-0' } }];
  await run('prepare', { outbox: 'first', records });
  await lag();
  await run('createQueue', { ...QUEUE, deadLetters: false });
  // The lagging node reaches the leaders of some of these outboxes.
  const outboxes = ['a', 'b', 'c', 'd', 'e', 'f'];
  const commits = outboxes.map(async (outbox) => {
    const { id } = await shop.run('prepare', { outbox, records });
    await shop.run('decide', { outbox, id, verdict: 'commit', waitMs: 1_000 });
  });
  const committed = (await cluster.wait(Promise.allSettled(commits))).filter(({ status }) => status === 'fulfilled');
  expect(committed).not.toEqual([]);
  expect(await storedHeaders()).toEqual(committed.map(() => []));
});

describe.each<[string, (api: BrokerApi) => Promise<unknown>]>([
  [
    'delayed',
    (api) =>
      api.append({
        ...WHERE,
        batch: batchWith({ a: '' }),
        producer: undefined,
        redirect: false,
        later: { delayMs: 1 },
      }),
  ],
  [
    'prepared',
    async (api) => {
      const records = [{ topic: 'orders', value: 'value', headers: { a: '' } }];
      const { id } = await api.run('prepare', { outbox: 'shop', records });
      await api.run('decide', { outbox: 'shop', id, verdict: 'commit' });
    },
  ],
])('a %s record', (_, defer) => {
  test('reaches a topic that was recreated just before', async () => {
    const { cluster, run, shop, lag, reconnect, storedHeaders } = await sceneWith({ append: ['orders'], names: ['*'] });
    await cluster.wait(defer(shop));
    await lag();
    await run('deleteTopic', { topic: 'orders' });
    await run('createTopic', { name: 'orders' });
    const deferred = defer(shop);
    await reconnect();
    await cluster.wait(deferred);
    await cluster.time.advance(2_000);
    expect(await storedHeaders()).toEqual([['a']]);
  });

  test("reaches a recreated topic if the catalog's leader dies during the wait", async () => {
    const scene = await sceneWith({ append: ['orders'], names: ['*'] });
    const { cluster, run, shop, lagSilently, killCatalogLeader, storedHeaders } = scene;
    await cluster.wait(defer(shop));
    await lagSilently();
    await run('deleteTopic', { topic: 'orders' });
    await run('createTopic', { name: 'orders' });
    const deferred = defer(shop);
    await cluster.time.advance(5);
    killCatalogLeader();
    await cluster.wait(deferred);
    await cluster.time.advance(4_000);
    expect(await storedHeaders()).toEqual([['a']]);
  });

  test("is accepted without the catalog's leader", async () => {
    const { cluster, shop, storedHeaders } = await sceneWith({ append: ['orders'], names: ['*'] });
    await cluster.wait(defer(shop));
    using catchUp = vi.spyOn(ReadLevels.prototype, 'catchUpWithCatalog').mockRejectedValue(new LogError('NO_LEADER'));
    await cluster.wait(defer(shop));
    await cluster.time.advance(2_000);
    expect(catchUp).toHaveBeenCalled();
    expect(await storedHeaders()).toEqual([['a'], ['a']]);
  });
});

describe('an import of delayed records', () => {
  const later = [{ id: '0-1-1', dueMs: 1, batch: Buffer.from(batchWith({ a: '' })).toString('base64') }];
  const importLater = (api: BrokerApi) => api.run('importLater', { topic: 'orders', partition: 0, later });

  /** The user has imported a batch, and its node does not know that the topic has been restored again since. */
  async function restoredAgain() {
    const scene = await sceneWith({ manage: ['orders'], append: ['orders'] });
    const { cluster, run, shop, lag } = scene;
    const mirror = { source: 'eu:4437', clusterId: 'eu', topicId: 900, epoch: 1 };
    const timelines = [{ clusterId: 'eu', number: 900, firstOffsets: [] }];
    const restore = async (): Promise<void> => {
      await run('deleteTopic', { topic: 'orders' });
      await run('createTopic', { name: 'orders', mirror, timelines });
      await run('promoteTopic', { topic: 'orders' });
    };
    await restore();
    await cluster.wait(importLater(shop));
    await lag();
    await restore();
    return scene;
  }

  test('reaches a topic that was restored again just before', async () => {
    const { cluster, shop, reconnect, storedHeaders } = await restoredAgain();
    const imported = importLater(shop);
    await reconnect();
    await cluster.wait(imported);
    await cluster.time.advance(2_000);
    expect(await storedHeaders()).toEqual([['a']]);
  });

  test('is refused if its permission was revoked just before', async () => {
    const { cluster, run, shop, reconnect, storedHeaders } = await restoredAgain();
    await run('setUser', { user: 'shop', manage: [], append: ['orders'] });
    const refusal = failure(importLater(shop));
    await reconnect();
    expect(await cluster.wait(refusal)).toMatchObject({ code: 'FORBIDDEN' });
    await cluster.time.advance(2_000);
    expect(await storedHeaders()).toEqual([]);
  });
});

test('a user imports no jobs into a queue that has just got a foreign dead-letter topic', async () => {
  const { cluster, admin, run, shop, lag } = await sceneWith({ manage: ['orders'], read: ['orders'] });
  await cluster.wait(append(admin, {}));
  await run('createQueue', { ...QUEUE, deadLetters: false, paused: true, originalPartitions: 1 });
  await lag();
  await run('setQueue', { ...QUEUE, deadLetters: 'secret' });
  const jobs = [{ offset: 0, state: 'rejected', timeMs: 0, deliveries: 0, losses: 0 }];
  const imported = () => cluster.wait(failure(shop.run('importJobs', { ...QUEUE, partition: 0, jobs })));
  expect(await imported()).toMatchObject({ code: 'FORBIDDEN' });
});

test('a stalled queue does not reveal the hidden dead-letter topic that it has just got', async () => {
  const { cluster, admin, run, shop, lag } = await sceneWith({ read: ['orders'] });
  await cluster.wait(append(admin, {}));
  await run('createQueue', { ...QUEUE, deadLetters: false });
  await lag();
  await run('setQueue', { ...QUEUE, deadLetters: 'secret' });
  await run('deleteTopic', { topic: 'secret' });
  const take = { ...WHERE, queue: 'mails', worker: PRODUCER, held: [], bytesMax: 1_000, waitMs: 0, isLeaving: false };
  const { taken } = await cluster.wait(admin.take({ ...take, settle: [], recordsMax: 1 }));
  await cluster.wait(admin.take({ ...take, settle: [{ ...taken[0]!, how: 'reject' }], recordsMax: 0 }));
  await cluster.time.advance(1_000);
  const reasonFor = async (api: BrokerApi) =>
    (await cluster.wait(api.run<'describeQueue'>('describeQueue', QUEUE))).partitions[0]?.stopped;
  expect(await reasonFor(admin)).toContain('secret');
  expect(await reasonFor(shop)).toBe('the dead-letter topic does not accept them');
});
