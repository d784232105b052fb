/** A mirror stops a topic whose source has accepted a loss, and takes nothing else for one. */
// @module-tag slow
import { expect, test } from 'vitest';
import { type Client, utf8 } from '../../../src/client/index.ts';
import { MirrorState, stateRows } from '../../../src/tools/mirror/state.ts';
import { queuesIn } from '../../../src/tools/state/queue-items.ts';
import { ReplaceableNode } from '../../e2e/support/replaceable-node.ts';
import { HOUR_MS, Mirror, Region, until, withoutRecords } from './support.ts';

/** Runs a mirror until its state meets a condition. */
async function mirrorUntil(
  source: Client,
  us: Region,
  isDone: (state: MirrorState) => boolean | Promise<boolean>,
  discarded: readonly string[] = [],
): Promise<MirrorState> {
  const rows = stateRows(us.client, () => true);
  const state = new MirrorState(rows, (await source.admin.cluster()).clusterId!);
  await using _ = new Mirror(us, us, { source: () => source, topics: ['orders'], stateMs: 100, discarded });
  await until('the mirror', async () => {
    await rows.refresh();
    return await isDone(state);
  });
  return state;
}

function hasReported(count: number): (state: MirrorState) => boolean {
  return (state) => state.reportOf('orders')?.progress[0]?.next === count;
}

/** The rows of the topic, except the report, which names the problem. */
function rowsOf({ rows }: MirrorState): readonly unknown[] {
  return rows.listAll('orders').filter(({ key: [, kind] }) => kind !== 'topic');
}

test.each(['promoted', 'deleted', 'discarded'])('a loss beyond the copy stops it until it is %s', async (remedy) => {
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
  const marker = { feature: 'parcels', topic: 'orders', key: '0/7' };
  await before.addReceipts([marker]);
  await node.loseFrom('doomed', 'new');
  await before.rows.refresh();
  const copy = await us.admin.describeTopic('orders');
  const flag = `orders/copy:${copy.id}`;

  const isStopped = (state: MirrorState): boolean => state.reportOf('orders')?.isRefused === true;
  const stopped = await mirrorUntil(node.client, us, (state) => isStopped(state) || hasReported(2)(state));
  expect(stopped.reportOf('orders')!.problem).toMatch(new RegExp(`accepted a loss.* --discard-from ${flag}$`));
  expect(rowsOf(stopped)).toEqual(rowsOf(before));
  expect(await us.values('orders')).toEqual(['kept']);
  if (remedy === 'promoted') {
    expect(await us.promote()).toMatchObject([{ queues: ['ship'] }]);
    expect(await us.delayedIds('orders')).toEqual([id]);
    return;
  }

  if (remedy === 'deleted') await us.admin.run('deleteTopic', { topic: 'orders' });
  const anew = await mirrorUntil(node.client, us, hasReported(2), remedy === 'discarded' ? [flag] : []);
  expect(anew.wasReceived(marker)).toBe(false);
  expect((await us.admin.describeTopic('orders')).id).not.toBe(copy.id);
  // The new copy has the timeline of the loss, so the next mirror continues it.
  await node.append('newer');
  await mirrorUntil(node.client, us, hasReported(3));
  expect(await us.values('orders')).toEqual(['kept', 'new', 'newer']);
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
