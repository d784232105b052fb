/** Redriven jobs of an ordered queue whose key has moved to another partition, on a real broker in memory. */
// @module-tag slow

import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { Topics } from '../../../src/broker/topics/topics.ts';
import { utf8 } from '../../../src/client/index.ts';
import { Dispatcher } from '../../../src/features/queues/leader/dispatch/dispatcher.ts';
import { PartitionLeader } from '../../../src/features/queues/leader/partition-leader.ts';
import { QueueLog } from '../../../src/features/queues/leader/queue-log.ts';
import { LogError } from '../../../src/protocol/index.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { listOf } from '../../support/copies.ts';
import { rewriteCommands } from './earlier/commands.ts';

/**
 * The first word of a value is its key. A job dies at its first delivery if its value says so. After that, one that
 * naps holds its key until it is dropped.
 */
async function scene(partitions: number, queue = 'ship') {
  const broker = await testBroker();
  onTestFinished(() => broker.stop());
  const client = broker.client();
  const { admin } = client;
  const orders = client.topic('orders', utf8);
  await admin.createTopic({ name: 'orders', partitions });
  await admin.ensureQueue({ topic: 'orders', name: 'ship', order: 'key' });
  await admin.ensureQueue({ topic: 'orders', name: queue, ...(queue === 'ship' && { order: 'key' }) });
  const died = new Set<string>();
  return {
    admin,
    append: (partition: number, ...values: readonly string[]) =>
      orders.appendBatch(values.map((value) => ({ partition, key: value.split(' ')[0]!, value }))),
    restart: () => broker.kill('n1').then(() => broker.restart()),
    redrive: () => admin.redriveQueue('orders', queue, { to: 'ship' }),
    endNaps: () => admin.dropJobs('orders', 'ship', { state: 'postponed' }),
    /** Runs jobs for so long that idle barriers are passed too. @returns those that start, and do not die. */
    async work(name = 'ship'): Promise<readonly string[]> {
      const started: string[] = [];
      const worker = orders.queue(name).work(async (job) => {
        if (name === queue && job.value.includes('dies') && !died.has(job.value)) {
          died.add(job.value);
          return await job.reject('on purpose');
        }
        started.push(job.value);
        if (job.value.endsWith('naps') && died.has(job.value) === job.value.includes('dies'))
          await job.postpone({ afterMs: 1e9 });
      });
      await sleep(15_000);
      await worker.drain();
      return started;
    },
  };
}

describe.each([
  ['a barrier', 1, 2],
  ['a cut', 2, 3],
])('after %s was passed', (_, before, after) => {
  /** A job of `ann` is dead in partition 0, and the key has moved to partition 1. */
  async function grown(dead: string, queue?: string) {
    const it = await scene(before, queue);
    await it.append(0, dead);
    await it.work();
    if (queue !== undefined) await it.work(queue);
    await it.admin.setPartitions('orders', after, { anyOrder: true });
    await it.append(1, 'ann 2');
    expect(await it.work()).toEqual(['ann 2']);
    return it;
  }

  test('a redriven job waits for the job that has its key, and holds back no other key', async () => {
    const { admin, append, redrive, endNaps, restart, work } = await grown('ann dies');
    await append(1, 'ann naps', 'ann 4');
    expect(await work()).toEqual(['ann naps']);
    await redrive();
    await append(1, 'bob 1');
    expect(await work()).toEqual(['bob 1']);
    const waiting = await listOf(admin.listJobs('orders', 'ship', { state: 'waiting' }));
    expect(waiting.map(({ blockedBy }) => blockedBy)).toEqual(['added-partition', 'added-partition']);
    await restart();
    expect(await work()).toEqual([]);
    await endNaps();
    expect(await work()).toEqual(['ann dies', 'ann 4']);
  });

  test.each(['ship', 'plain'])('a job that is redriven from "%s" keeps its key after a restart', async (queue) => {
    const { append, redrive, endNaps, restart, work } = await grown('ann dies, naps', queue);
    await redrive();
    expect(await work()).toEqual(['ann dies, naps']);
    await append(1, 'ann 3', 'bob 1');
    expect(await work()).toEqual(['bob 1']);
    await restart();
    await append(1, 'bob 2');
    expect(await work()).toEqual(['bob 2']);
    await endNaps();
    expect(await work()).toEqual(['ann 3']);
  });

  test('a second redrive raises it again', async () => {
    const { admin, append, endNaps, restart, work } = await scene(before);
    await append(0, 'ann dies', 'bob dies, naps');
    await work();
    await admin.setPartitions('orders', after, { anyOrder: true });
    await append(1, 'ann 2');
    await work();
    for (const { job } of await listOf(admin.listJobs('orders', 'ship', { state: 'dead' }))) {
      await admin.redriveQueue('orders', 'ship', { job });
      expect(await work()).toHaveLength(1);
      await work();
    }
    await restart();
    await append(1, 'bob 2');
    expect(await work()).toEqual([]);
    await endNaps();
    expect(await work()).toEqual(['bob 2']);
  });

  test('the redriven jobs of a key in two partitions run one after the other', async () => {
    const { append, redrive, endNaps, work } = await grown('ann dies, naps');
    await append(1, 'ann dies too, naps');
    await work();
    await redrive();
    const first = await work();
    await endNaps();
    const second = await work();
    expect([first.length, [...first, ...second].sort()]).toEqual([1, ['ann dies too, naps', 'ann dies, naps']]);
  });

  test('a redriven job does not wait for a claim that waits for a later job in its partition', async () => {
    const { admin, append, redrive, work } = await grown('ann dies');
    await append(1, 'ann dies too', 'ann naps');
    await work();
    await redrive();
    expect(await work()).toEqual(['ann dies too']);
    await admin.dropJobs('orders', 'ship', { state: 'postponed' });
    expect(await work()).toEqual(['ann dies']);
  });

  test('an imported redriven job waits for a job of its key that is imported later', async () => {
    const { admin, append, redrive, endNaps, work } = await grown('ann dies');
    await append(1, 'ann naps');
    await work();
    await redrive();
    const queue = { topic: 'orders', queue: 'ship' };
    const pages = [];
    for (let partition = 0; partition < after; partition += 1)
      pages.push(await admin.run('exportJobs', { ...queue, partition }));
    await admin.run('deleteQueue', queue);
    await admin.run('createQueue', { ...queue, order: 'key', paused: true, originalPartitions: before });
    for (const [partition, { dispatched, jobs, orderBarrier, orderCuts }] of pages.entries()) {
      await admin.run('importJobs', { ...queue, partition, dispatched, jobs, orderBarrier, orderCut: orderCuts?.[0] });
      expect(await work()).toEqual([]);
    }
    await admin.run('setQueue', { ...queue, paused: false });
    expect(await work()).toEqual([]);
    await endNaps();
    expect(await work()).toEqual(['ann dies']);
  });

  test('dropping a redriven job that waits frees its key', async () => {
    const { admin, append, redrive, endNaps, work } = await grown('ann dies');
    await append(1, 'ann naps');
    await work();
    await redrive();
    await work();
    await admin.dropJobs('orders', 'ship', { state: 'waiting' });
    await endNaps();
    await append(1, 'ann 4');
    expect(await work()).toEqual(['ann 4']);
  });
});

test('the redriven jobs of a key that has left a partition and returned run one after the other', async () => {
  const { admin, append, redrive, endNaps, work } = await scene(2);
  await append(0, 'ann dies');
  await admin.setPartitions('orders', 3, { anyOrder: true });
  await append(1, 'ann dies too, naps');
  await admin.setPartitions('orders', 4, { anyOrder: true });
  await append(0, 'ann dies last, naps');
  await work();
  await work();
  // The claim of the second job is granted first, but the answer arrives after the claim of the first job.
  const { claimKeys } = Dispatcher.prototype;
  const slow = vi.spyOn(Dispatcher.prototype, 'claimKeys').mockImplementation(async function (this: Dispatcher, claim) {
    if (claim.partition === 0) await sleep(300);
    const answer = await claimKeys.call(this, claim);
    if (claim.partition === 1) await sleep(600);
    return answer;
  });
  onTestFinished(() => slow.mockRestore());
  await redrive();
  expect(await work()).toEqual(['ann dies', 'ann dies too, naps']);
  await endNaps();
  expect(await work()).toEqual(['ann dies last, naps']);
});

test('a job that is redriven between the cut and the growth keeps its key', async () => {
  const { admin, append, redrive, endNaps, work } = await scene(2);
  await append(0, 'ann dies, naps');
  await work();
  const change = vi.spyOn(Topics.prototype, 'change').mockRejectedValue(new LogError('INVALID', 'on purpose'));
  await expect(admin.setPartitions('orders', 3, { anyOrder: true })).rejects.toThrow('on purpose');
  change.mockRestore();
  await work();
  await redrive();
  await admin.setPartitions('orders', 3, { anyOrder: true });
  await append(1, 'ann 2');
  expect(await work()).toEqual(['ann dies, naps']);
  await endNaps();
  expect(await work()).toEqual(['ann 2']);
});

test('a job that is redriven while only another partition has the cut keeps its key', async () => {
  const { admin, append, redrive, endNaps, work } = await scene(2);
  await append(0, 'ann dies, naps');
  await work();
  const { storeCut } = PartitionLeader.prototype;
  const failing = vi.spyOn(PartitionLeader.prototype, 'storeCut');
  onTestFinished(() => failing.mockRestore());
  failing.mockImplementation(async function (this: PartitionLeader, queue, tails) {
    if (this.log.reads.tail > 0) throw new LogError('INVALID', 'on purpose');
    return await storeCut.call(this, queue, tails);
  });
  await expect(admin.setPartitions('orders', 3, { anyOrder: true })).rejects.toThrow('on purpose');
  failing.mockRestore();
  await work();
  await redrive();
  expect(await work()).toEqual(['ann dies, naps']);
  await admin.setPartitions('orders', 3, { anyOrder: true });
  await append(1, 'ann 2');
  expect(await work()).toEqual([]);
  await endNaps();
  expect(await work()).toEqual(['ann 2']);
});

test('the cut of a failed growth is not stored again while the older keys stay unknown', async () => {
  const { admin, append, work } = await scene(2);
  const pages = vi.spyOn(PartitionLeader.prototype, 'unfinishedKeys').mockResolvedValue({});
  const change = vi.spyOn(Topics.prototype, 'change').mockRejectedValue(new LogError('INVALID', 'on purpose'));
  const stores = vi.spyOn(PartitionLeader.prototype, 'storeCut');
  for (const spy of [pages, change, stores]) onTestFinished(() => spy.mockRestore());
  await expect(admin.setPartitions('orders', 3, { anyOrder: true })).rejects.toThrow('on purpose');
  change.mockRestore();
  await append(1, 'ann 1');
  await work();
  stores.mockClear();
  expect(await work()).toEqual([]);
  expect(stores.mock.calls.length).toBe(0);
  pages.mockRestore();
  expect(await work()).toEqual(['ann 1']);
});

test('a claim that one partition keeps refusing adds no more entries to the logs of the others', async () => {
  const { admin, append, redrive, endNaps, work } = await scene(1);
  await append(0, 'ann dies');
  await work();
  await admin.setPartitions('orders', 4);
  await append(1, 'ann naps');
  await append(2, 'bob 1');
  await work();
  await redrive();
  await work();
  const proposals = vi.spyOn(QueueLog.prototype, 'propose');
  onTestFinished(() => proposals.mockRestore());
  expect(await work()).toEqual([]);
  expect(proposals.mock.calls.filter(([{ kind }]) => kind === 'raise' || kind === 'barrier').length).toBe(0);
  await endNaps();
  expect(await work()).toEqual(['ann dies']);
});

test('a job that is redriven between two pages of a search keeps its key', async () => {
  const { admin, append, redrive, work } = await scene(1);
  await append(0, 'ann dies, naps', 'bob naps', ...Array.from({ length: 5_000 }, () => 'bob waits'), 'ann naps');
  await work();
  const [, ann] = await listOf(admin.listJobs('orders', 'ship', { state: 'postponed' }));
  const { claimKeys, unfinishedKeys } = PartitionLeader.prototype;
  const [claims, pages] = [
    vi.spyOn(PartitionLeader.prototype, 'claimKeys'),
    vi.spyOn(PartitionLeader.prototype, 'unfinishedKeys'),
  ];
  onTestFinished(() => claims.mockRestore());
  onTestFinished(() => pages.mockRestore());
  claims.mockImplementation(async function (this: PartitionLeader, request) {
    await sleep(2_000);
    return await claimKeys.call(this, request);
  });
  pages.mockImplementation(async function (this: PartitionLeader, request) {
    if (request.from > 0) {
      pages.mockRestore();
      await redrive();
      await admin.dropJobs('orders', 'ship', { job: ann!.job });
    }
    return await unfinishedKeys.call(this, request);
  });
  await admin.setPartitions('orders', 2);
  await append(1, 'ann 3');
  expect(await work()).toEqual(['ann dies, naps']);
});

test('a barrier that was passed before its tails could be stored is raised too', async () => {
  const upgrade = rewriteCommands((command) => (command.kind === 'barrier' ? { ...command, tails: [] } : command));
  const { admin, append, redrive, endNaps, restart, work } = await scene(1);
  await append(0, 'ann dies, naps');
  await admin.setPartitions('orders', 2);
  await append(1, 'ann 2');
  expect(await work()).toEqual(['ann 2']);
  upgrade();
  await restart();
  await work();
  await redrive();
  expect(await work()).toEqual(['ann dies, naps']);
  await restart();
  await append(1, 'ann 3', 'bob 1');
  expect(await work()).toEqual(['bob 1']);
  await endNaps();
  expect(await work()).toEqual(['ann 3']);
});
