/** A node warns when later records can overtake a delayed or committed record. */
// @module-tag slow
import { afterEach, expect, test } from 'vitest';
import { crc32c } from '../../../src/partition/index.ts';
import { encodeRecordBatch } from '../../../src/protocol/index.ts';
import { started } from '../../broker/support/clients.ts';
import { crashAll } from '../../broker/support/endings.ts';
import type { SimCluster } from '../../broker/support/sim-cluster.ts';
import { warningsOf } from '../../broker/support/warnings.ts';

afterEach(crashAll);

async function withTopic(): Promise<SimCluster> {
  const cluster = await started(['n1']);
  await cluster.createTopic('orders');
  return cluster;
}

test.each([
  [1, []],
  [4, [{ topic: 'orders' }]],
])('delayed records whose topic has %i partitions when they are due cause the warnings %j', async (partitions, all) => {
  const cluster = await withTopic();
  const api = cluster.broker('n1');
  const records = [...'abcdef'].map((key) => ({ key: Buffer.from(key), value: Buffer.from(key) }));
  const batch = encodeRecordBatch(records, { nowMs: 1, crc32c });
  const where = { topic: { name: 'orders' }, partition: 0, redirect: false };
  await cluster.wait(api.append({ ...where, batch, producer: undefined, later: { delayMs: 10_000, routing: 'key' } }));
  await cluster.wait(api.run('setPartitions', { topic: 'orders', partitions }));
  await cluster.time.advance(12_000);
  expect(warningsOf(cluster, 'overtake')).toEqual(all);
});

test('a commit warns only if the clock is behind that of an earlier append', async () => {
  const cluster = await withTopic();
  const api = cluster.broker('n1');
  const commit = async (id: string): Promise<void> => {
    await cluster.wait(api.run('prepare', { outbox: 'shop', id, records: [{ topic: 'orders', value: id }] }));
    await cluster.wait(api.run('decide', { outbox: 'shop', id, verdict: 'commit' }));
  };
  for (const id of ['a', 'b', 'c']) await commit(id);
  expect(warningsOf(cluster)).toEqual([]);
  cluster.node('n1').life.skewMs = 500;
  await cluster.wait(api.run('prepare', { outbox: 'shop', id: 'd', records: [{ topic: 'orders', value: 'd' }] }));
  cluster.node('n1').life.skewMs = 0;
  await commit('e');
  expect(warningsOf(cluster, 'overtake')).toMatchObject([{ topic: 'orders' }]);
});
