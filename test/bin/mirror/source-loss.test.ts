/** A mirror continues after a loss in its source that has not reached the copy. */
// @module-tag slow
import { expect, test, vi } from 'vitest';
import { Round } from '../../../bin/mirror/round.ts';
import { MirrorState, stateRows } from '../../../bin/mirror/state.ts';
import { queuesIn } from '../../../bin/state/queue-items.ts';
import { type Client, utf8 } from '../../../src/client/index.ts';
import { ReplaceableNode } from '../../e2e/support/replaceable-node.ts';
import { HOUR_MS, Mirror, Region, until, withoutRecords } from './support.ts';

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

test('the copy keeps its state, except what could settle the new jobs', async () => {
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
  await mirrorUntil(withoutRecords('orders', () => true)(node.client), us, (state) => {
    const [queue] = queuesIn([...state.load(state.itemsOf('orders'))]);
    return queue?.partitions.get(0)?.firstOpen === 3 && state.reportOf('orders')?.progress[0]?.tail === 3;
  });
  await node.loseFrom('doomed', 'new');
  using _ = vi.spyOn(Round.prototype, 'run').mockResolvedValue([]);
  const state = await mirrorUntil(node.client, us, hasReported(2));
  expect(state.reportOf('orders')!.progress).toMatchObject([{ tail: 2 }]);
  expect(await us.promote()).toMatchObject([{ queues: ['ship'] }]);
  expect(us.warnings.join()).toContain('its state was never copied in full');
  expect(await us.delayedIds('orders')).toEqual([id]);
  const { jobs } = await us.admin.run('listJobs', { topic: 'orders', queue: 'ship', state: 'waiting' });
  expect(jobs.map(({ offset }) => offset)).toContain(1);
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
