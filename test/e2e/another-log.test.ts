/** Running readers, groups, tokens and event ids notice another cluster and a fork (P4). */
// @module-tag slow
import { describe, expect, test, vi } from 'vitest';
import { utf8 } from '../../src/client/index.ts';
import { testBroker } from '../../src/testing/index.ts';
import { PartitionCopy } from '../../src/tools/mirror/partition-copy.ts';
import { logdriveOk } from '../support/command.ts';
import { eventually } from '../support/eventually.ts';
import { Mirror, Region, until } from '../tools/mirror/support.ts';
import { ReplaceableNode } from './support/replaceable-node.ts';
import { events, failure, forkAt, take, WAYS } from './support/resuming.ts';

describe('a running subscription', () => {
  test('ends when its node returns empty', async () => {
    await using node = await ReplaceableNode.start();
    await node.append('a');
    const subscription = node.client.topic('orders').subscribe({ from: 'latest' });
    await subscription.started();
    const next = failure(subscription[Symbol.asyncIterator]().next());
    await node.restart('empty', '0', '1');
    expect((await next).code).toBe('TOPIC_NOT_FOUND');
  });

  test.each([
    [3, ['x', 'y']],
    [1, ['b', 'x']],
  ])('that has delivered %i records resumes after a loss without a gap', async (count, rest) => {
    await using node = await ReplaceableNode.start();
    await node.append('a', 'b');
    node.saveImage();
    await node.append('c');
    const subscription = node.client.topic('orders', utf8).subscribe();
    const records = subscription[Symbol.asyncIterator]();
    for (let at = 0; at < count; at++) await records.next();
    subscription.pause();
    const next = failure(records.next());
    await node.restart('image', 'x', 'y');
    const { resumeOffset, partition } = (await next).details;
    subscription.seek({ offset: resumeOffset! }, partition);
    subscription.resume();
    expect((await take(subscription, 2)).values).toEqual(rest);
  });
});

test('after an accepted loss, cursors and groups name the fork', async () => {
  await using node = await ReplaceableNode.start();
  await node.append('kept', 'doomed', 'in flight');
  const orders = node.client.topic('orders', utf8);
  const { cursor } = await take(orders.subscribe({ group: 'billing' }), 3);
  await node.loseFrom('doomed', 'x', 'y', 'z');
  for (const read of Object.values(WAYS)) expect(await failure(read(node, cursor, 1))).toMatchObject(forkAt(1));
  const consumer = orders.subscribe({ group: 'billing' });
  expect(await failure(take(consumer, 1))).toMatchObject(forkAt(1));
  await consumer.close();
  await logdriveOk(['group', 'reset', 'billing', '--topic', 'orders', '--to', '1', '--server', node.address]);
  expect((await take(orders.subscribe({ group: 'billing' }), 1)).values).toEqual(['x']);
});

test.each([
  ['an older image', 'has records that its source does not have'],
  ['an accepted loss', 'has accepted a loss'],
])('a running mirror stops when its source forks through %s', async (cause, problem) => {
  await using node = await ReplaceableNode.start();
  await using us = await Region.start();
  await node.append('kept');
  node.saveImage();
  await node.append('doomed');
  await using mirror = new Mirror(us, us, { source: () => node.client });
  await until('the copy', async () => (await us.values('orders')).length === 2);
  await (cause === 'an older image' ? node.restart('image', 'x', 'y') : node.loseFrom('doomed', 'x', 'y'));
  const hasStopped = (): boolean => mirror.log.includes(problem);
  await until('the next step', async () => hasStopped() || (await us.values('orders')).length > 2);
  expect(await us.values('orders')).toEqual(['kept', 'doomed']);
});

test('it stays stopped after compaction removes the record that differs, until the copy is deleted', async () => {
  await using node = await ReplaceableNode.start({ isCompacted: true });
  await using us = await Region.start();
  const orders = node.client.topic('orders', utf8);
  await orders.append({ key: 'k', value: 'kept' });
  node.saveImage();
  await orders.append({ key: 'k', value: 'doomed' });
  await using mirror = new Mirror(us, us, { source: () => node.client });
  await until('the copy', async () => (await us.values('orders')).includes('doomed'));
  await node.restart('image', 'x', 'y');
  await mirror.logged('has records that its source does not have');
  const hasCompacted = async (): Promise<boolean> => {
    await node.append('y');
    await node.client.admin.snapshot('orders', 0);
    return (await orders.read()).records.every(({ value }) => value !== 'x');
  };
  await eventually(hasCompacted, { what: 'compaction', timeoutMs: 40_000, pollMs: 500 });
  using follow = vi.spyOn(PartitionCopy.prototype, 'follow');
  await until('a whole retry', () => follow.mock.calls.length > 1);
  // The copy is compacted too.
  expect(await us.values('orders')).toBeOneOf([['kept', 'doomed'], ['doomed']]);
  await us.admin.deleteTopic('orders');
  await until('a new copy', async () => (await us.values('orders')).includes('y'));
});

test('the cursor of a subscription that has stayed connected through an election is valid', async () => {
  await using broker = await testBroker({ nodes: 3 });
  const client = broker.client();
  const { leader, replicas } = (await client.admin.createTopic({ name: 'orders' })).partitions[0]!;
  const orders = client.topic('orders', utf8);
  const subscription = orders.subscribe();
  await subscription.started();
  await client.admin.run('transferLeader', {
    topic: 'orders',
    partition: 0,
    to: replicas.find((id) => id !== leader)!,
  });
  await orders.appendBatch([{ value: 'a' }, { value: 'b' }]);
  const { cursor: from } = await take(subscription, 1);
  expect((await take(orders.subscribe({ from }), 1)).values).toEqual(['b']);
});

test('a read token names the fork after a loss', async () => {
  await using node = await ReplaceableNode.start();
  await node.append('a');
  node.saveImage();
  await node.append('b', 'c');
  const orders = node.client.topic('orders');
  const { token } = await orders.read();
  await node.restart('image', 'x', 'y');
  expect(await failure(orders.read({ token }))).toMatchObject(forkAt(1));
});

test('the fork of a read token does not move a cursor past unread records', async () => {
  await using node = await ReplaceableNode.start();
  await node.append('read', 'unread', 'doomed');
  const orders = node.client.topic('orders', utf8);
  const { cursor: from } = await orders.read({ maxRecords: 1 });
  const { token } = await orders.read();
  await node.loseFrom('doomed', 'x');
  const errors = [
    await failure(orders.read({ from, token })),
    await failure(take(orders.subscribe({ from, tokens: [token!] }), 1)),
  ];
  for (const { details } of errors) {
    expect((await take(orders.subscribe({ from: details.resumeFrom }), 1)).values).toEqual(['unread']);
  }
});

test('another cluster refuses read tokens, event ids and the offsets of Durable Streams', async () => {
  await using node = await ReplaceableNode.start();
  const create = () => node.fetch('stream/chat', { method: 'PUT', body: 'hello' });
  await node.append('a');
  const { token } = await node.client.topic('orders').read();
  const { cursor: id } = await events(node.address, 'records', undefined, 1);
  const offset = (await create()).headers.get('stream-next-offset');
  expect(`${token} ${id} ${offset}`).toMatch(/^\d+\.0\.0\.\d+ 0\.1\.\d+\.\S+ \d{18}_\d{16}$/);
  await node.restart('empty', '0', '1');
  await create();
  expect((await node.fetch(`topics/orders/records?token=${token}`)).status).toBe(412);
  expect((await failure(events(node.address, 'records', id, 1))).code).toBe('STALE_TOKEN');
  expect((await node.fetch(`stream/chat?offset=${offset}`)).status).toBe(410);
});
