/** A position names its log: no way to resume continues silently in another one (P4). */
// @module-tag slow
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { Topics } from '../../src/broker/topics/topics.ts';
import { utf8 } from '../../src/client/index.ts';
import { Scene } from '../tools/backup/support/scene.ts';
import { copy, Region } from '../tools/mirror/support.ts';
import { ReplaceableNode } from './support/replaceable-node.ts';
import { failure, forkAt, take, WAYS } from './support/resuming.ts';

describe.each(Object.entries(WAYS))('the cursor of %s', (_, read) => {
  test('survives a restart, names the fork after a loss, and fails in another cluster', async () => {
    await using node = await ReplaceableNode.start();
    await node.append('a', 'b');
    node.saveImage();
    await node.append('c', 'd');
    const kept = await read(node, undefined, 2);
    const lost = await read(node, kept.cursor, 2);
    expect([kept.values, lost.values]).toEqual([
      ['a', 'b'],
      ['c', 'd'],
    ]);
    await node.restart('kept', 'e');
    expect((await read(node, lost.cursor, 1)).values).toEqual(['e']);

    await node.restart('image', 'x');
    expect(await failure(read(node, lost.cursor, 1))).toMatchObject(forkAt(2));
    await node.append('y', 'z');
    const error = await failure(read(node, lost.cursor, 1));
    expect(error).toMatchObject(forkAt(2));
    for (const from of [kept.cursor, error.details.resumeFrom])
      expect((await read(node, from, 3)).values).toEqual(['x', 'y', 'z']);

    await node.restart('empty', '0', '1', '2');
    const { code, details } = await failure(read(node, kept.cursor, 1));
    expect([code, details.resumeOffset]).toEqual(['STALE_TOKEN', undefined]);
  });

  test('continues after a promotion that kept its records, and fails in a recreated topic', async () => {
    await using eu = await Region.start();
    await using us = await Region.start();
    const [source, target] = [eu, us].map(({ client, url }) => ({ client, address: new URL(url).host }));
    const append = ({ client }: Region, ...values: string[]) =>
      client.topic('orders', utf8).stream('s').appendBatch(values);
    await eu.admin.createTopic({ name: 'orders', streams: true });
    await append(eu, 'a', 'b');
    await copy(eu, us, ['orders']);
    await append(eu, 'c');
    const [early, kept, lost] = await Promise.all(
      [1, 2, 3].map(async (count) => (await read(source!, undefined, count)).cursor),
    );
    await us.promote();
    await append(us, 'x', 'y');
    expect((await read(target!, early, 2)).values).toEqual(['b', 'x']);
    expect(await failure(read(target!, lost, 1))).toMatchObject(forkAt(2));
    const moved = await read(target!, kept, 1);
    expect(moved.values).toEqual(['x']);
    expect(await failure(read(source!, moved.cursor, 1))).toMatchObject(forkAt(2));

    await eu.admin.deleteTopic('orders');
    await eu.admin.createTopic({ name: 'orders', streams: true });
    await append(eu, '0', '1', '2');
    expect((await failure(read(source!, early, 1))).code).toBe('STALE_TOKEN');
  });
});

test('a cursor of several partitions resumes after each of two restores of one backup', async () => {
  await using scene = await Scene.start();
  await scene.source.admin.createTopic({ name: 'orders', partitions: 2 });
  const [source, target] = [scene.source.topic('orders', utf8), scene.target.topic('orders', utf8)];
  for (const partition of [0, 1]) await source.append({ partition, value: 'kept' });
  await scene.save();
  const { cursor: kept } = await take(source.subscribe(), 2);
  await scene.restore();
  await target.append({ partition: 1, value: 'lost' });
  const { values, cursor } = await take(target.subscribe({ from: kept, partitions: [1] }), 1);
  expect(values).toEqual(['lost']);

  await scene.target.admin.deleteTopic('orders');
  await scene.restore();
  await target.append({ partition: 1, value: 'new' });
  const { details } = await failure(take(target.subscribe({ from: cursor }), 1));
  expect(details).toMatchObject({ partition: 1, resumeOffset: 1 });
  expect((await take(target.subscribe({ from: details.resumeFrom, to: 'tail' }), 9)).values).toEqual(['new']);
});

test('a cursor of an added partition outlasts stale metadata, and fails if the partition does not exist', async () => {
  await using eu = await Region.start();
  await eu.admin.createTopic({ name: 'orders' });
  const stale = await eu.admin.describeTopic('orders');
  await eu.admin.run('setPartitions', { topic: 'orders', partitions: 2 });
  await using writer = eu.broker.client();
  for (const value of 'ab') await writer.topic('orders', utf8).append({ partition: 1, value });
  const { cursor } = await writer.topic('orders').read({ partition: 1, maxRecords: 1 });
  const spy = vi.spyOn(Topics.prototype, 'describeTopic').mockResolvedValueOnce(stale).mockResolvedValueOnce(stale);
  onTestFinished(() => spy.mockRestore());
  await using reader = eu.broker.client();
  const orders = reader.topic('orders', utf8);
  expect((await take(orders.subscribe({ from: cursor }), 1)).values).toEqual(['b']);
  expect(spy.mock.calls.length).toBeGreaterThan(2);
  expect((await failure(take(orders.subscribe({ from: `1${cursor}` }), 1))).code).toBe('STALE_TOKEN');
});

test('the offset of a Durable Stream stays valid after a promotion', async () => {
  await using eu = await Region.start();
  await using us = await Region.start();
  const [source, target] = [eu, us].map(({ url }) => `http://${new URL(url).host}/v1/stream/chat`);
  const offset = (await fetch(source!, { method: 'PUT', body: 'read' })).headers.get('stream-next-offset');
  await fetch(source!, { method: 'POST', body: 'unread' });
  const { topics } = await eu.admin.run('listTopics', {});
  await copy(eu, us, [topics[0]!.name]);
  await us.promote();
  expect(await (await fetch(`${target}?offset=${offset}`)).text()).toBe('unread');
});

test('a malformed cursor, or one beside another start, is refused', async () => {
  await using node = await ReplaceableNode.start();
  const { cursor } = await node.client.topic('orders').read();
  for (const from of ['', '7', '7.0.1042.3', `${cursor}~${cursor}`, '0.1.1.00000000-a', `${cursor}&offset=0`]) {
    expect((await node.fetch(`topics/orders/records?from=${from}`)).status, from).toBe(400);
  }
});
