/** A restore or promotion says what has another meaning in the copy. */
import { expect, test } from 'vitest';
import { logdriveOk } from '../../support/command.ts';
import { Scene } from '../backup/support/scene.ts';
import { copy, Region } from '../mirror/support.ts';

/** Saves the topics of one region, and restores them in another. */
async function restore(from: Region, to: Region): Promise<void> {
  await using scene = await Scene.startOneCluster();
  await scene.save('backup', { client: from.client });
  await scene.restore('backup', { client: to.client });
}

test('a restore into another cluster says that producer ids start over', async () => {
  await using scene = await Scene.start();
  await scene.source.admin.createTopic({ name: 'orders' });
  await scene.save();
  await scene.restore();
  expect(scene.lines.join('\n')).toMatch(/producer ids start over/);
});

test('a promotion says that producer ids start over', async () => {
  await using eu = await Region.start();
  await using us = await Region.start();
  await eu.admin.createTopic({ name: 'orders' });
  await copy(eu, us, ['orders']);
  const { stderr } = await logdriveOk(['mirror', 'promote', '--to', new URL(us.url).host, '-t', 'orders']);
  expect(`${stderr}`).toMatch(/producer ids start over/);
});

test('a failback names the queues and groups that were deleted after a restore, and keeps them', async () => {
  await using eu = await Region.start();
  await using us = await Region.start();
  for (const name of ['orders', 'refunds']) await eu.admin.createTopic({ name });
  await eu.append('orders', 'book');
  for (const name of ['kept', 'deleted']) {
    await eu.admin.ensureQueue({ topic: 'orders', name, deadLetters: false });
    await eu.admin.savePositions(name, [{ topic: 'orders', partition: 0, next: 1 }]);
  }
  await restore(eu, us);
  await us.admin.deleteQueue('orders', 'deleted');
  await us.admin.deleteGroup('deleted');
  const both = ['orders', 'refunds'].map((topic) => ({ topic, partition: 0, next: 0 }));
  await eu.admin.savePositions('both', both);
  await eu.admin.savePositions('elsewhere', both.slice(1));
  await copy(us, eu, ['orders'], { topics: ['orders'] });
  await eu.promote(['orders']);
  const what = 'was not copied from source, and continues here.';
  const remedy = 'To remove it, run against this cluster: logdrive';
  expect(eu.warnings.filter((line) => line.includes(what)).sort()).toEqual([
    `orders: group both ${what}`,
    `orders: group deleted ${what} ${remedy} group rm deleted`,
    `orders: queue deleted ${what} ${remedy} queue rm orders deleted`,
  ]);
  expect(await eu.queues('orders')).toEqual(['deleted', 'kept']);
  for (const words of ['group rm deleted', 'queue rm orders deleted'])
    await logdriveOk([...words.split(' '), '-s', new URL(eu.url).host]);
  expect(await eu.queues('orders')).toEqual(['kept']);
});
