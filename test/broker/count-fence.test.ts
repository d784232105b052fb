/** The fence in a partition's log decides, even if no leader's catalog shows the added partitions. */
// @module-tag slow
import { afterEach, expect, onTestFinished, test, vi } from 'vitest';
import { isClusterProducer } from '../../src/broker/appends/cluster-producers.ts';
import { Produce } from '../../src/broker/appends/produce.ts';
import { Topics } from '../../src/broker/topics/topics.ts';
import { utf8 } from '../../src/client/index.ts';
import { Partition } from '../../src/partition/index.ts';
import { countFenceOf } from '../../src/partition/state/count-fence.ts';
import { LogError, partitionOfKey } from '../../src/protocol/index.ts';
import { testBroker } from '../../src/testing/index.ts';
import { eventually } from '../support/eventually.ts';
import { failure, THREE } from './support/clients.ts';
import { endLater, killAll } from './support/endings.ts';
import { batchOf, SimCluster } from './support/sim-cluster.ts';
import { slowCluster } from './support/slow-cluster.ts';

afterEach(killAll);
afterEach(() => vi.restoreAllMocks());

const key = [...'abcdefgh'].find((one) => partitionOfKey(Buffer.from(one), 2) === 1)!;

function hideCountFromLeaders(): void {
  const { append } = Partition.prototype;
  vi.spyOn(Partition.prototype, 'append').mockImplementation(function (this: Partition, ...call) {
    const [batch, header, producer, demands, compressed] = call;
    return append.call(this, batch, header, producer, { ...demands, partitions: undefined }, compressed);
  });
}

async function setUp() {
  const broker = await testBroker();
  onTestFinished(() => broker.stop());
  const operator = broker.client();
  await operator.admin.createTopic({ name: 'orders' });
  const stale = broker.client().topic('orders', utf8);
  await stale.append({ value: 'first' });
  return { broker, stale, admin: operator.admin, grow: () => operator.admin.setPartitions('orders', 2) };
}

test('no client can append as the producer of the fences', () => {
  expect(isClusterProducer(countFenceOf(2))).toBe(true);
});

test('the fence of setPartitions() outlasts a snapshot and the leader, on every node', async () => {
  hideCountFromLeaders();
  const cluster = new SimCluster(THREE);
  endLater(cluster);
  await cluster.startAll();
  await cluster.ready();
  await cluster.createTopic('orders');
  await cluster.wait(cluster.broker('n1').run('setPartitions', { topic: 'orders', partitions: 2 }));
  await cluster.wait(cluster.broker('n1').run('takeSnapshot', { topic: 'orders', partition: 0 }));
  for (const id of THREE) await cluster.crash(id);
  await cluster.startAll();
  await cluster.ready();
  const request = { topic: { name: 'orders' }, partition: 0, producer: undefined, redirect: false };
  const append = (id: string, placedBy?: number) =>
    cluster.broker(id).append({ ...request, batch: batchOf(['a']), placedBy });
  for (const id of THREE) {
    const refusal = await cluster.wait(failure(append(id, 1)));
    expect(refusal).toMatchObject({ code: 'INVALID', outcome: 'none', details: { partitions: 2 } });
  }
  expect(await cluster.wait(append('n1', 2))).toMatchObject({ baseOffset: 0 });
  expect(await cluster.wait(append('n1'))).toMatchObject({ baseOffset: 1 });
});

test('a fence that commits after its time limit is confirmed by the next request, which appends nothing', async () => {
  const { cluster, flushMs } = await slowCluster();
  const fenceCount = vi.spyOn(Topics.prototype, 'fenceCount').mockResolvedValueOnce();
  await cluster.wait(cluster.broker('n1').run('setPartitions', { topic: 't', partitions: 2 }));
  const fence = () => (fenceCount.mock.contexts[0] as Topics).fenceCount(fenceCount.mock.calls[0]![0], 1);
  for (const id of THREE) flushMs.set(id, 1_500);
  expect(await cluster.wait(failure(fence()))).toMatchObject({ code: 'TIMEOUT' });
  await cluster.time.advance(10_000);
  const appends = vi.spyOn(Partition.prototype, 'fenceCount');
  await cluster.wait(fence());
  expect(appends).not.toHaveBeenCalled();
});

test.each(['group', 'queue'])('a %s starts an added partition only after the earlier one is fenced', async (reader) => {
  hideCountFromLeaders();
  const { broker, stale, admin, grow } = await setUp();
  const handled: string[] = [];
  const topicOf = () => broker.client().topic('orders', utf8);
  if (reader === 'queue') await admin.ensureQueue({ topic: 'orders', name: 'bill', order: 'key', from: 'earliest' });
  else {
    const subscription = topicOf().subscribe({ group: 'bill', from: 'earliest' });
    void subscription.run(({ records }) => void handled.push(...records.map(({ value }) => value)));
    await eventually(() => handled.length > 0, { what: 'the first record' });
  }
  vi.spyOn(Topics.prototype, 'fenceCount').mockRejectedValueOnce(new LogError('NO_LEADER'));
  await grow();
  if (reader === 'queue')
    topicOf()
      .queue('bill')
      .work(({ value }) => void handled.push(value));
  await topicOf().append({ key, value: 'new' });
  await eventually(() => handled.includes('new'), { what: 'the record of the added partition' });
  expect(await stale.append({ key, value: 'stale' })).toMatchObject({ partition: 1 });
});

test('a delayed record that is in flight during the growth arrives once, in the new partition of its key', async () => {
  const { stale, admin, grow } = await setUp();
  const { append } = Produce.prototype;
  let grown: Promise<unknown> | undefined;
  vi.spyOn(Produce.prototype, 'append').mockImplementation(async function (this: Produce, ...call) {
    if (call[0].placedBy !== undefined) grown ??= grow();
    await grown;
    return await append.apply(this, call);
  });
  await stale.appendLater({ key, value: 'due' }, { afterMs: 100 });
  const tails = async (): Promise<number[]> => (await admin.describeTopic('orders')).partitions.map(({ tail }) => tail);
  await eventually(async () => (await tails()).reduce((sum, tail) => sum + tail) > 1, { what: 'the delivery' });
  expect(await tails()).toEqual([1, 1]);
});
