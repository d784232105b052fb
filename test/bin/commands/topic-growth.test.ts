/** The warnings of `logdrive topic set --partitions`, and those of the client, about the order of keys. */
// @module-tag slow
import { expect, onTestFinished, test, vi } from 'vitest';
import { Topics } from '../../../src/broker/topics.ts';
import { utf8 } from '../../../src/client/index.ts';
import { LogError } from '../../../src/protocol/index.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { started } from '../../broker/support/clients.ts';
import { crashAll } from '../../broker/support/endings.ts';
import { Command, logdrive } from '../../support/command.ts';
import { eventually } from '../../support/eventually.ts';

const WAYS = ['command', 'setPartitions', 'ensureTopic'] as const;

async function setUp(nodes: 1 | 3 = 1) {
  const broker = await testBroker({ nodes, listen: true });
  const stderr = vi.spyOn(process.stderr, 'write').mockReturnValue(true);
  onTestFinished(async () => {
    await broker.stop();
    vi.restoreAllMocks();
  });
  const client = broker.client();
  const { admin } = client;
  await admin.createTopic({ name: 'orders', partitions: 2, replicas: 1 });
  await client.topic('orders', utf8).append({ key: 'ann', value: 'placed' });
  const words = (count: number): string[] => ['topic', 'set', 'orders', '--partitions', `${count}`, '-s', broker.url!];
  const countOf = async (): Promise<number> => (await admin.describeTopic('orders')).partitions.length;
  /** Adds partitions, and returns the warnings. */
  const grow = async (way: (typeof WAYS)[number], partitions: number): Promise<string[]> => {
    stderr.mockClear();
    if (way === 'setPartitions') await admin.setPartitions('orders', partitions);
    if (way === 'ensureTopic')
      await admin.ensureTopic({ name: 'orders', partitions }, { update: { addPartitions: true } });
    const lines =
      way === 'command' ? (await logdrive(words(partitions))).stderr.split('\n') : stderr.mock.calls.map(String);
    expect(await countOf()).toBe(partitions);
    return lines.filter((line) => line.includes('out of order'));
  };
  return { broker, admin, words, countOf, grow };
}

test.each(WAYS)('%s warns of a count that is not a multiple, and names one', async (way) => {
  const { grow } = await setUp();
  expect(await grow(way, 4)).toEqual([]);
  expect(await grow(way, 6)).toEqual([expect.stringMatching(/6 is not a multiple of the 4 .* such as 8,/)]);
  expect(await grow(way, 6)).toEqual([]);
});

test.each(WAYS)('%s warns if a leader has not confirmed the change', async (way) => {
  const { grow } = await setUp();
  vi.spyOn(Topics.prototype, 'fenceCount').mockRejectedValueOnce(new LogError('TIMEOUT'));
  expect(await grow(way, 4)).toEqual([expect.stringContaining('has not confirmed')]);
});

test('a partition without a leader causes a warning before the change, and another after it', async () => {
  const { broker, grow } = await setUp(3);
  await broker.kill('leader', 'orders');
  expect(await grow('setPartitions', 4)).toEqual([
    expect.stringContaining('Partition 0 of topic "orders" has no reachable leader'),
    expect.stringContaining('has not confirmed'),
  ]);
});

test('an empty topic grows to any count without a warning', async () => {
  const { admin, grow } = await setUp();
  await admin.deleteTopic('orders');
  await admin.createTopic({ name: 'orders', partitions: 2 });
  expect(await grow('setPartitions', 3)).toEqual([]);
});

test('on a terminal, the command asks after its warning, before the change', async () => {
  const { words, countOf } = await setUp();
  const command = new Command(words(3));
  Object.assign(command.process.stdin, { isTTY: true });
  await eventually(() => /not a multiple.*Type the name/s.test(command.stderr), { what: 'the prompt' });
  command.process.stdin.end('no\n');
  expect(await command.finished()).toMatchObject({ code: 2 });
  expect(await countOf()).toBe(2);
});

test('the node logs the growth of a compacted topic, which only Kafka and the operation itself allow', async () => {
  const cluster = await started(['n1']);
  onTestFinished(crashAll);
  const api = cluster.broker('n1');
  await cluster.wait(api.run('createTopic', { name: 'prices', compaction: { tombstoneRetentionMs: 60_000 } }));
  await cluster.wait(api.run('setPartitions', { topic: 'prices', partitions: 2, evenIfCompacted: true }));
  expect(JSON.stringify(cluster.node('n1').lines)).toContain('a compacted topic has gained partitions');
});

test('the command warns if it also turns on compaction', async () => {
  const { words } = await setUp();
  const finished = await logdrive([...words(4), '--compact', '--yes']);
  expect(finished).toMatchObject({ code: 0, stderr: expect.stringContaining('a key that moves keeps an old record') });
});
