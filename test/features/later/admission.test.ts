/** What was accepted for later arrives, whatever changes meanwhile and whoever else appends. */
// @module-tag slow

import { afterEach, expect, onTestFinished, test, vi } from 'vitest';
import type { AppendResult, BrokerApi } from '../../../src/api/index.ts';
import { clusterProducerId } from '../../../src/broker/appends/cluster-producers.ts';
import { Catalog } from '../../../src/machines/index.ts';
import { crc32c } from '../../../src/partition/index.ts';
import { encodeRecordBatch, laterId, partitionOfKey } from '../../../src/protocol/index.ts';
import { append, PRODUCER, started, THREE } from '../../broker/support/clients.ts';
import { crashAll } from '../../broker/support/endings.ts';
import type { SimCluster } from '../../broker/support/sim-cluster.ts';
import { cancel, later, valuesIn } from './support/later.ts';

afterEach(crashAll);

const KEYS = ['ann', 'bob', 'cem', 'dee', 'eve', 'fay'];
const TOPICS = ['a', 'b', 'c', 'd', 'e'];

/** Records for partition 0 of `orders`, with their keys as values. */
function keyed(api: BrokerApi, keys: readonly string[], routing?: string): Promise<AppendResult> {
  const records = keys.map((key) => ({ key: Buffer.from(key), value: Buffer.from(key) }));
  const batch = encodeRecordBatch(records, { nowMs: 1, crc32c });
  const where = { topic: { name: 'orders' }, partition: 0, redirect: false };
  return api.append({ ...where, batch, producer: undefined, later: { delayMs: 10_000, routing } });
}

async function withStreams(): Promise<SimCluster> {
  const cluster = await started(['n1']);
  await cluster.wait(cluster.broker('n1').run('createTopic', { name: 'orders', streams: true }));
  return cluster;
}

test('a closed stream drops its own records, and no others of the same batch', async () => {
  const cluster = await withStreams();
  const api = cluster.broker('n1');
  await cluster.wait(keyed(api, ['ann']));
  await cluster.time.advance(11_000);
  await cluster.wait(keyed(api, ['bob', 'ann', 'cem']));
  await cluster.wait(keyed(api, ['ann']));
  await cluster.wait(keyed(api, ['dee']));
  await cluster.wait(api.run('closeStream', { topic: 'orders', stream: 'ann' }));
  await cluster.time.advance(11_000);
  expect((await valuesIn(cluster)).filter((value) => value !== '')).toEqual(['ann', 'bob', 'cem', 'dee']);
});

test('records reach their streams after partitions were added and the topic was switched', async () => {
  const cluster = await started(THREE);
  await cluster.createTopic('orders');
  const api = cluster.broker('n1');
  await cluster.wait(keyed(api, KEYS));
  await cluster.wait(api.run('setPartitions', { topic: 'orders', partitions: 4 }));
  // From a client that does not know of the new partitions yet.
  await cluster.wait(keyed(api, KEYS, 'key'));
  await cluster.wait(api.run('enableStreams', { topic: 'orders' }));
  await cluster.time.advance(12_000);
  for (const partition of [0, 1, 2, 3]) {
    const own = KEYS.filter((key) => partitionOfKey(Buffer.from(key), 4) === partition);
    expect(await valuesIn(cluster, 'orders', partition)).toEqual([...own, ...own]);
  }
});

test('a batch arrives although the limits were lowered after it was accepted', async () => {
  const cluster = await started(['n1']);
  await cluster.createTopic('orders');
  const large = 'x'.repeat(200_000);
  await cluster.wait(later(cluster, [large], { delayMs: 10_000 }));
  await cluster.wait(later(cluster, ['small'], { delayMs: 10_000 }));
  await cluster.stop('n1');
  await cluster.start('n1', { batchBytesMax: 4_096, segmentBytes: 64 * 1024 });
  await cluster.ready();
  await cluster.time.advance(12_000);
  expect(await valuesIn(cluster)).toEqual([large, 'small']);
  await expect(cluster.wait(later(cluster, [large], { delayMs: 0 }))).rejects.toMatchObject({ code: 'TOO_LARGE' });
});

test.each([
  ['all nodes up', false],
  ['one node down', true],
])('the sequences of a producer count for each topic, with %s', async (_, isDown) => {
  const cluster = await started(THREE);
  for (const topic of [...TOPICS, 'orders']) await cluster.createTopic(topic);
  await cluster.wait(later(cluster, ['creates .later'], { delayMs: 0 }));
  if (isDown) await cluster.stop('n3');
  await cluster.time.advance(3_000);
  const send = (topic: string, sequence: number): Promise<AppendResult> => {
    const producer = { id: PRODUCER, epoch: 0, sequence };
    return later(cluster, [`${topic} ${sequence}`], { delayMs: 60_000 }, { topic, producer, on: 'n1' });
  };
  const duplicates = async (sequence: number): Promise<number> =>
    (await cluster.wait(Promise.all(TOPICS.map((topic) => send(topic, sequence))))).filter((ack) => ack.isDuplicate)
      .length;
  expect([await duplicates(0), await duplicates(0)]).toEqual([0, 5]);
  // The feature level rises between an attempt and its retry.
  if (isDown) await cluster.start('n3');
  await cluster.time.advance(3_000);
  expect([await duplicates(0), await duplicates(1), await duplicates(1)]).toEqual([5, 0, 5]);
  await cluster.time.advance(61_000);
  for (const topic of TOPICS) expect(await valuesIn(cluster, topic)).toEqual([`${topic} 0`, `${topic} 1`]);
});

test("a client that appends under the cluster's producer ids hides no record, and is deduplicated", async () => {
  const cluster = await started(['n1']);
  await cluster.createTopic('orders');
  await cluster.wait(later(cluster, ['due'], { delayMs: 5_000 }));
  const groups = [1, 2, 3, 4, 5, 6];
  for (const group of [...groups, ...groups]) {
    const producer = { id: clusterProducerId(group), epoch: 0, sequence: 0 };
    await cluster.wait(append(cluster, 'orders', ['other'], { producer }));
  }
  await cluster.time.advance(6_000);
  expect(await valuesIn(cluster)).toEqual([...groups.map(() => 'other'), 'due']);
});

test('a permission on streams cancels their records, and no others', async () => {
  const cluster = await withStreams();
  const root = cluster.broker('n1');
  await cluster.wait(root.run('setUser', { user: 'root', admin: true }));
  await cluster.wait(root.run('setUser', { user: 'ann', append: ['orders/ann*'] }));
  const { token } = await cluster.wait(root.run('createToken', { user: 'ann' }));
  const ann = await root.login({ token, address: '127.0.0.1', protocol: 'websocket', isForwarded: false });
  const accepted = [keyed(ann, ['ann1']), keyed(root, ['bob']), keyed(root, ['ann2', 'cem'])];
  const results: boolean[] = [];
  for (const { baseOffset, dueMs } of await cluster.wait(Promise.all(accepted))) {
    const id = laterId(0, baseOffset!, dueMs!);
    results.push((await cluster.wait(ann.run('cancelLater', { topic: 'orders', id }))).cancelled);
  }
  await cluster.time.advance(11_000);
  expect([results, await valuesIn(cluster)]).toEqual([
    [true, false, false],
    ['bob', 'ann2', 'cem'],
  ]);
});

test('an id that names a record of an outbox cancels nothing', async () => {
  const cluster = await started(['n1']);
  await cluster.createTopic('orders');
  const api = cluster.broker('n1');
  for (const outbox of [...KEYS, ...TOPICS, ...'fghijk'])
    await cluster.wait(api.run('prepare', { outbox, records: [{ topic: 'orders', value: 'x' }] }));
  const accepted = await cluster.wait(later(cluster, ['a'], { delayMs: 5_000 }));
  expect(accepted.baseOffset).toBeGreaterThan(0);
  for (let baseOffset = 0; baseOffset < accepted.baseOffset!; baseOffset += 1) {
    expect(await cluster.wait(cancel(cluster, { ...accepted, baseOffset }))).toBe(false);
  }
});

test('limits.delayedBytesMax refuses a topic until records are canceled or due, also after a restart', async () => {
  const cluster = await started(['n1'], { delayedBytesMax: 2_500 });
  for (const topic of ['orders', 'other']) await cluster.createTopic(topic);
  const send = (delayMs: number, options = {}): Promise<AppendResult> =>
    cluster.wait(later(cluster, ['x'.repeat(1_000)], { delayMs }, options));
  const expectFull = (): Promise<void> => expect(send(0)).rejects.toMatchObject({ code: 'STORAGE_FULL' });
  const producer = { id: PRODUCER, epoch: 0, sequence: 0 };
  const first = await send(3_600_000);
  await send(3_600_000, { producer });
  await expectFull();
  expect((await send(3_600_000, { producer })).isDuplicate).toBe(true);
  await send(3_600_000, { topic: 'other' });
  await cluster.wait(cancel(cluster, first));
  await cluster.time.advance(1_000);
  await send(5_000);
  await expectFull();
  await cluster.time.advance(6_000);
  await send(3_600_000);
  await cluster.stop('n1');
  await cluster.start('n1');
  await cluster.ready();
  await cluster.wait(later(cluster, ['begins the count'], { delayMs: 0 }));
  await cluster.time.advance(1_000);
  await expectFull();
});

test('the gauge of limits.delayedBytesMax survives a restart, and falls after a cancellation', async () => {
  const cluster = await started(['n1'], { delayedBytesMax: 2_500 });
  await cluster.createTopic('orders');
  const used = () => cluster.node('n1').metrics.get('limits.delayedBytesMax');
  const accepted = await cluster.wait(later(cluster, ['x'.repeat(2_200)], { delayMs: 3_600_000 }));
  await cluster.stop('n1');
  await cluster.start('n1');
  await cluster.time.advance(3_000);
  expect(used()).toBeGreaterThan(0.8);
  await cluster.wait(cancel(cluster, accepted));
  await cluster.time.advance(31_000);
  expect(used()).toBe(0);
});

test('`topicId` protects the next topic with the same name from an id that recurs', async () => {
  // Below level 12, the deletion of a topic did not give later ids a base of their own.
  const deleted = vi.spyOn(Catalog.prototype, 'deletedGroups', 'get').mockReturnValue(0);
  onTestFinished(() => deleted.mockRestore());
  const cluster = await started(['n1']);
  const api = cluster.broker('n1');
  const atMs = cluster.time.nowMs + 120_000;
  await cluster.createTopic('orders');
  const old = await cluster.wait(later(cluster, ['old'], { delayMs: 0, atMs }));
  await cluster.wait(api.run('deleteTopic', { topic: 'orders' }));
  await cluster.createTopic('orders');
  const next = await cluster.wait(later(cluster, ['next'], { delayMs: 0, atMs }));
  expect(next.baseOffset).toBe(old.baseOffset);
  const fields = { topic: 'orders', id: laterId(0, old.baseOffset!, atMs), topicId: old.topicId };
  expect(await cluster.wait(api.run('cancelLater', fields))).toEqual({ cancelled: false });
  expect(await cluster.wait(cancel(cluster, { ...old, dueMs: atMs - 60_000 }))).toBe(false);
  await cluster.time.advance(121_000);
  expect(await valuesIn(cluster)).toEqual(['next']);
});
