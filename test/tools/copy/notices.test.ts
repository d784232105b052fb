/** A restore or promotion says what has another meaning in the copy. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { type Client, nodePlatform } from '../../../src/client/index.ts';
import { logdriveOk } from '../../support/command.ts';
import { Scene } from '../backup/support/scene.ts';
import { copy, listOf, Region } from '../mirror/support.ts';

/** Saves the topics of one region, and restores them in another. */
async function restore(from: Region, to: Region): Promise<void> {
  await using scene = await Scene.startOneCluster();
  await scene.save('backup', { client: from.client });
  await scene.restore('backup', { client: to.client });
}

async function promote(from: Region, to: Region): Promise<void> {
  await copy(from, to, ['orders']);
  await to.promote();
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

test.each([restore, promote])('a reader is warned once of a time before the %o', async (move) => {
  await using eu = await Region.start();
  await using us = await Region.start();
  await eu.admin.createTopic({ name: 'orders' });
  const markTime = async (): Promise<{ readonly timestamp: number }> => {
    await sleep(50);
    const timestamp = Date.now();
    await sleep(50);
    return { timestamp };
  };
  const atFirst = await markTime();
  await eu.append('orders', 'a');
  const before = await markTime();
  await eu.append('orders', 'b');
  await move(eu, us);
  const after = await markTime();
  await us.append('orders', 'c');

  const warningsOf = async (region: Region, read: (topic: ReturnType<Client['topic']>) => Promise<unknown>) => {
    const lines: string[] = [];
    await using client = region.connect(undefined, { ...nodePlatform, warn: (line) => void lines.push(line) });
    await read(client.topic('orders'));
    await read(client.topic('orders'));
    return lines;
  };
  const warned = [expect.stringContaining('were restored or mirrored')];
  for (const [region, time, expected] of [
    [us, before, warned],
    [us, after, []],
    [us, { timestamp: 0 }, []],
    [eu, atFirst, []],
  ] as const) {
    expect(await warningsOf(region, (topic) => topic.read({ from: time }))).toEqual(expected);
    expect(await warningsOf(region, (topic) => topic.read({ to: time }))).toEqual(expected);
    expect(await warningsOf(region, (topic) => listOf(topic.subscribe({ from: time, to: 'tail' })))).toEqual(expected);
    expect(await warningsOf(region, (topic) => listOf(topic.subscribe({ to: time })))).toEqual(expected);
  }
});
