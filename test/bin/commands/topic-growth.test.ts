/** A growth keeps the order of each key, or the node refuses it, for the command line and the client alike. */
// @module-tag slow
import { expect, onTestFinished, test, vi } from 'vitest';
import { Topics } from '../../../src/broker/topics/topics.ts';
import { utf8 } from '../../../src/client/index.ts';
import { LogError } from '../../../src/protocol/index.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { logdrive } from '../../support/command.ts';

const WAYS = ['command', 'setPartitions', 'ensureTopic'] as const;

async function setUp(nodes: 1 | 3 = 1) {
  const broker = await testBroker({ nodes, listen: true });
  onTestFinished(async () => {
    await broker.stop();
    vi.restoreAllMocks();
  });
  const client = broker.client({ requestTimeoutMs: 6_000 });
  const { admin } = client;
  await admin.createTopic({ name: 'orders', partitions: 2, replicas: 1 });
  await client.topic('orders', utf8).append({ key: 'ann', value: 'placed' });
  const set = (...flags: string[]) => logdrive(['topic', 'set', 'orders', ...flags, '-s', broker.url!]);
  const countOf = async (): Promise<number> => (await admin.describeTopic('orders')).partitions.length;
  const grow = async (way: (typeof WAYS)[number], partitions: number): Promise<unknown> => {
    if (way === 'setPartitions') return await admin.setPartitions('orders', partitions);
    const update = { addPartitions: true };
    if (way === 'ensureTopic') return await admin.ensureTopic({ name: 'orders', partitions }, { update });
    const { code, stderr } = await set('--partitions', `${partitions}`);
    if (code !== 0) throw new Error(stderr);
    return undefined;
  };
  return { broker, client, admin, set, countOf, grow };
}

test.each(WAYS)('%s is refused a count that is not a multiple, and the error names one', async (way) => {
  const { grow, countOf } = await setUp();
  await grow(way, 4);
  await expect(grow(way, 6)).rejects.toThrow(/6 is not a multiple of the 4 .* such as 8\..* anyOrder/s);
  expect(await countOf()).toBe(4);
});

test('a caller can give up the order of keys', async () => {
  const { admin, set, countOf } = await setUp();
  await admin.setPartitions('orders', 3, { anyOrder: true });
  expect(await set('--partitions', '5', '--any-order')).toMatchObject({ code: 0 });
  expect(await countOf()).toBe(5);
});

test('of two concurrent growths, the second is checked against the first', async () => {
  const { grow } = await setUp();
  const results = await Promise.allSettled([grow('setPartitions', 4), grow('setPartitions', 6)]);
  expect(results.filter(({ status }) => status === 'fulfilled')).toHaveLength(1);
});

test('a growth succeeds only when every earlier leader has confirmed it, also if it is repeated', async () => {
  const { grow } = await setUp();
  const fence = vi.spyOn(Topics.prototype, 'fenceCount').mockRejectedValue(new LogError('TIMEOUT'));
  await expect(grow('setPartitions', 4)).rejects.toThrow('has not confirmed');
  fence.mockRestore();
  await grow('setPartitions', 4);
});

test('a growth is refused while a partition has no leader', async () => {
  const { broker, admin, grow, countOf } = await setUp(3);
  await broker.kill('leader', 'orders');
  await expect(grow('setPartitions', 4)).rejects.toThrow('while partition 0 has no confirmed leader');
  expect(await countOf()).toBe(2);
  await admin.setPartitions('orders', 4, { anyOrder: true });
});

test('a compacted topic grows only while it is empty, to any count', async () => {
  const { client, admin } = await setUp();
  await admin.createTopic({ name: 'prices', partitions: 2, compaction: {} });
  await admin.setPartitions('prices', 3);
  await client.topic('prices', utf8).append({ key: 'tea', value: '3' });
  await expect(admin.setPartitions('prices', 6, { anyOrder: true })).rejects.toThrow('a deleted key could return');
});

test('a topic is not compacted while it has records from before a growth', async () => {
  const { admin, set, countOf, grow } = await setUp();
  const both = await set('--partitions', '4', '--compact', '--yes');
  expect(both).toMatchObject({ code: 2, stderr: expect.stringContaining('--even-if-grown') });
  expect(await countOf()).toBe(2);
  await grow('setPartitions', 4);
  await expect(admin.setCompaction('orders', {})).rejects.toThrow('it has gained partitions');
  for (const { partition, tail } of (await admin.describeTopic('orders')).partitions) {
    await admin.run('trim', { topic: 'orders', partition, before: tail });
  }
  await admin.setCompaction('orders', {});
});

test('a caller can compact a grown topic on purpose', async () => {
  const { set } = await setUp();
  expect(await set('--partitions', '4', '--compact', '--even-if-grown', '--yes')).toMatchObject({ code: 0 });
});
