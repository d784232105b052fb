// @module-tag slow
/** Delivery past refused records on a node that really has no memory for more streams. */
import { afterEach, expect, test } from 'vitest';
import { crc32c } from '../../../src/partition/index.ts';
import { encodeRecordBatch } from '../../../src/protocol/index.ts';
import { failure, started } from '../../broker/support/clients.ts';
import { crashAll } from '../../broker/support/endings.ts';
import type { SimCluster } from '../../broker/support/sim-cluster.ts';
import { cancel, valuesIn } from './support/later.ts';

afterEach(crashAll);

/** The first word of each value is its key. */
function senderTo(cluster: SimCluster) {
  return (topic: string, values: readonly string[], delayMs?: number) => {
    const records = values.map((value) => ({ key: Buffer.from(value.split(' ')[0]!), value: Buffer.from(value) }));
    const batch = encodeRecordBatch(records, { nowMs: 1, crc32c });
    const request = { topic: { name: topic }, partition: 0, batch, producer: undefined, redirect: false };
    return cluster.wait(cluster.broker('n1').append({ ...request, ...(delayMs && { later: { delayMs } }) }));
  };
}

/** No topic can use up the reserve of `.later`, so the node gets a limit that every table exceeds. */
async function exhaustMemory(cluster: SimCluster): Promise<void> {
  await cluster.stop('n1');
  await cluster.start('n1', { streamsBytesMax: 1 });
}

test('records of existing streams overtake once, also across a restart, and the others follow', async () => {
  const cluster = await started(['n1'], { streamSpan: 64 });
  const send = senderTo(cluster);
  await cluster.wait(cluster.broker('n1').run('createTopic', { name: 'chats', streams: true }));
  await send('chats', ['ann 0', 'bob 0']);
  await send('chats', ['new 1', 'ann 1'], 10_000);
  await send('chats', ['ann 2'], 10_000);
  const overtaking = await send('chats', ['bob 1'], 11_000);
  await exhaustMemory(cluster);
  await cluster.time.advance(13_000);
  expect(await valuesIn(cluster, 'chats')).toEqual(['ann 0', 'bob 0', 'bob 1']);
  expect(await cluster.wait(cancel(cluster, overtaking))).toBe(false);
  // A time bucket is a stream too.
  expect(await failure(send('chats', ['bob 2'], 3_600_000))).toMatchObject({ code: 'STREAMS_FULL' });

  await cluster.crash('n1');
  await cluster.start('n1', { streamsBytesMax: 10_000_000 });
  await cluster.time.advance(10_000);
  expect(await valuesIn(cluster, 'chats')).toEqual(['ann 0', 'bob 0', 'bob 1', 'new 1', 'ann 1', 'ann 2']);
});

test('records that cannot be moved to an added partition block only the keys of their lists', async () => {
  const cluster = await started(['n1'], { streamSpan: 64 });
  const send = senderTo(cluster);
  await cluster.createTopic('orders');
  // The keys d and f will belong to the added partition.
  for (const list of [['a 1', 'd 1'], ['b 1'], ['a 2']]) await send('orders', list, 10_000);
  for (const list of [['f 1'], ['c 1'], ['d 2']]) await send('orders', list, 12_000);
  await cluster.wait(cluster.broker('n1').run('setPartitions', { topic: 'orders', partitions: 2 }));
  await exhaustMemory(cluster);
  await cluster.time.advance(18_000);
  const arrived = async () => [await valuesIn(cluster), await valuesIn(cluster, 'orders', 1)];
  expect(await arrived()).toEqual([['b 1', 'c 1'], []]);

  await cluster.crash('n1');
  await cluster.start('n1', { streamsBytesMax: 10_000_000 });
  await cluster.time.advance(10_000);
  expect(await arrived()).toEqual([
    ['b 1', 'c 1', 'a 1', 'a 2'],
    ['d 1', 'f 1', 'd 2'],
  ]);
});

test('an operator drops the records that cannot be moved, and then those whose stream cannot be created', async () => {
  const cluster = await started(['n1'], { streamSpan: 64 });
  const send = senderTo(cluster);
  let node = cluster.broker('n1');
  await cluster.createTopic('orders');
  // The key d will belong to the added partition, and c will be a new stream.
  for (const list of [['a 1', 'd 1', 'd 2'], ['c 1'], ['a 2']]) await send('orders', list, 10_000);
  await cluster.wait(node.run('setPartitions', { topic: 'orders', partitions: 2 }));
  await cluster.wait(node.run('enableStreams', { topic: 'orders' }));
  await send('orders', ['a 0']);
  await exhaustMemory(cluster);
  node = cluster.broker('n1');
  await cluster.time.advance(12_000);
  const waiting = async () => (await cluster.wait(node.run('listLater', { topic: 'orders' }))).later;
  const drop = async () => {
    const { records } = await cluster.wait(node.run('resolveLater', { topic: 'orders', drop: true }));
    await cluster.time.advance(2_000);
    return [records, await valuesIn(cluster)];
  };
  const [first] = await waiting();
  expect(await drop()).toEqual([2, ['a 0', 'a 1', 'a 2']]);
  expect(first?.trouble).toMatch(/cannot be moved.*resolve orders --drop/);
  expect(await drop()).toEqual([1, ['a 0', 'a 1', 'a 2']]);
  expect([await waiting(), await valuesIn(cluster, 'orders', 1)]).toEqual([[], []]);
});
