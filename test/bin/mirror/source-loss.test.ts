/** A mirror continues after a loss in its source that has not reached the copy. */
// @module-tag slow
import { expect, test, vi } from 'vitest';
import { Round } from '../../../bin/mirror/round.ts';
import { MirrorState, stateRows } from '../../../bin/mirror/state.ts';
import { withoutLostJobs } from '../../../bin/state/index.ts';
import { partitionItem, queuesIn } from '../../../bin/state/queue-items.ts';
import { type Client, utf8 } from '../../../src/client/index.ts';
import { decodeRecords, splitBatches } from '../../../src/protocol/index.ts';
import { ReplaceableNode } from '../../e2e/support/replaceable-node.ts';
import { HOUR_MS, intercepted, Mirror, Region, until, withoutRecords } from './support.ts';

/** Runs a mirror until its state meets a condition. */
async function mirrorUntil(
  source: Client,
  us: Region,
  isDone: (state: MirrorState) => boolean | Promise<boolean>,
): Promise<MirrorState> {
  const rows = stateRows(us.client, () => true);
  const state = new MirrorState(rows, (await source.admin.cluster()).clusterId!);
  await using _ = new Mirror(us, us, { source: () => source, topics: ['orders'], stateMs: 100 });
  await until('the mirror', async () => {
    await rows.refresh();
    return await isDone(state);
  });
  return state;
}

function hasReported(count: number): (state: MirrorState) => boolean {
  return (state) => state.reportOf('orders')?.progress[0]?.next === count;
}

test('the copy keeps its state, and a promotion cuts it at the fork', async () => {
  await using node = await ReplaceableNode.start();
  await using us = await Region.start();
  const orders = node.client.topic('orders', utf8);
  await node.client.admin.ensureQueue({ topic: 'orders', name: 'ship', deadLetters: false });
  const { id } = await orders.appendLater({ key: 's', value: 'later' }, { afterMs: HOUR_MS });
  await node.append('kept');
  await mirrorUntil(node.client, us, hasReported(1));
  await node.append('doomed', 'doomed too');
  for await (const job of orders.queue('ship').jobs()) {
    await job.ack();
    if (job.offset === 2) break;
  }
  const before = await mirrorUntil(withoutRecords('orders', () => true)(node.client), us, (state) => {
    const [queue] = queuesIn([...state.load(state.itemsOf('orders'))]);
    return queue?.partitions.get(0)?.firstOpen === 3 && state.reportOf('orders')?.progress[0]?.tail === 3;
  });
  const { batches } = await orders.readBatches({ partition: 0, from: { offset: 0 } });
  const value = { partition: 0, batches: Buffer.concat(batches.map(({ bytes }) => bytes)).toString('base64') };
  await before.store([{ feature: 'parcels', topic: 'orders', key: '0/7', value }]);
  await node.loseFrom('doomed', 'new');
  using _ = vi.spyOn(Round.prototype, 'run').mockResolvedValue([]);
  const state = await mirrorUntil(node.client, us, hasReported(2));
  expect(state.reportOf('orders')!.progress).toMatchObject([{ tail: 2 }]);
  const carried: number[] = [];
  const target = intercepted(us.client, (_, [operation, fields], call) => {
    const parcel = operation === 'importParcel' ? (fields as typeof value).batches : '';
    for (const batch of splitBatches(Buffer.from(parcel, 'base64'))) {
      carried.push(...decodeRecords(batch, 0).map(({ offset }) => offset));
    }
    return call();
  });
  expect(await us.promote(['*'], target)).toMatchObject([{ queues: ['ship'] }]);
  expect(carried).toEqual([0]);
  expect(us.warnings.join()).toContain('its state was never copied in full');
  expect(await us.delayedIds('orders')).toEqual([id]);
  const { jobs } = await us.admin.run('listJobs', { topic: 'orders', queue: 'ship', state: 'waiting' });
  expect(jobs.map(({ offset }) => offset)).toEqual([1]);
});

test('the outcomes and options of lost jobs are not imported', () => {
  const itemOf = (last: number, replaced: readonly number[]): ReturnType<typeof partitionItem> => {
    const exact = { dispatched: [], originalPartitions: 1, dropped: [{ first: 1, last }], replaced };
    return partitionItem('orders', { queue: 'ship', partition: 0, firstOpen: 0, exact });
  };
  const forks = new Map([[0, 5]]);
  expect(withoutLostJobs(itemOf(9, [4, 5]), forks)).toEqual(itemOf(4, [4]));
  const options = { feature: 'queues', topic: 'orders', key: '/admission/0/head', value: { partition: 0 } };
  expect(withoutLostJobs(options, forks)).toBeUndefined();
  expect(withoutLostJobs(options, new Map([[1, 5]]))).toBe(options);
});

test('a complete round reads known parcels again, and then deletes the fork', async () => {
  await using eu = await Region.start();
  await using us = await Region.start();
  await eu.admin.createTopic({ name: 'orders' });
  await eu.admin.ensureQueue({ topic: 'orders', name: 'ship', deadLetters: false });
  await eu.client.topic('orders', utf8).enqueue({ value: 'later', afterMs: HOUR_MS });
  let batches = 'lost';
  const source = intercepted(eu.client, async (_, [operation, fields], call) => {
    if (operation !== 'exportParcels') return await call();
    return { parcels: ((fields as { readonly from?: number }).from ?? 0) > 7 ? [] : [{ id: 7, batches }] };
  });
  const parcel = { feature: 'parcels', topic: 'orders', key: '0/7' };
  await (await mirrorUntil(source, us, (now) => now.has(parcel))).setFork('orders', 0, 0);
  batches = 'kept';
  const state = await mirrorUntil(source, us, (now) => now.forksOf('orders').size === 0);
  expect([...state.load([parcel])]).toMatchObject([{ value: { batches: 'kept' } }]);
});

test('a term that a mirror of 0.6.0 has left stale is not taken for a fork', async () => {
  await using node = await ReplaceableNode.start();
  await using us = await Region.start();
  await node.append('a');
  const { term } = await node.client.topic('orders').tail();
  await node.restart('kept', 'b');
  const state = await mirrorUntil(node.client, us, hasReported(2));
  const report = state.reportOf('orders')!;
  const progress = report.progress.map(({ hasTerm: _, ...released }) => released);
  await state.writeReports(new Map([['orders', { ...report, progress }]]));
  await state.setTerm('orders', 0, term);
  await node.append('c');
  await mirrorUntil(node.client, us, (now) => hasReported(3)(now) || now.reportOf('orders')?.problem !== undefined);
  expect(await us.values('orders')).toEqual(['a', 'b', 'c']);
});
