/** What the source has removed before the mirror could copy it. */
// @module-tag slow
import { afterEach, beforeEach, expect, test } from 'vitest';
import { type Client, LogError, utf8 } from '../../../src/client/index.ts';
import { lacksTombstone } from '../../../src/tools/mirror/records.ts';
import { copy, HOUR_MS, intercepted, Mirror, Region, until } from './support.ts';

let eu: Region;
let us: Region;

beforeEach(async () => {
  [eu, us] = await Promise.all([Region.start(), Region.start()]);
});
afterEach(() => Promise.all([eu, us].map((region) => region[Symbol.asyncDispose]())));

async function put(region: Region, ...pairs: readonly string[]): Promise<void> {
  for (const [key, value] of pairs.map((pair) => pair.split('='))) {
    await region.client.topic('accounts', utf8).append({ key: key!, value: value!, isNull: value === '' });
  }
}

/** Lets the source compact until it has only these values, and that of the key `last`. */
async function compactTo(...values: readonly string[]): Promise<void> {
  await until('compaction', async () => {
    await put(eu, 'last=last');
    await eu.admin.snapshot('accounts', 0);
    await eu.broker.advance(2 * HOUR_MS);
    return (await eu.values('accounts')).filter((value) => value !== 'last').join() === values.join();
  });
}

async function copyAccounts(): Promise<void> {
  await eu.admin.createTopic({ name: 'accounts', compaction: { tombstoneRetentionMs: HOUR_MS } });
  await put(eu, 'ann=admin', 'bob=guest');
  await copy(eu, us, ['accounts']);
}

test('stops a topic that has missed a tombstone, also after a restart, until it may start over', async () => {
  await copyAccounts();
  await put(eu, 'ann=');
  await compactTo('guest');
  let discarded: readonly string[] = [];
  for (let start = 0; start < 2; start++) {
    await using mirror = new Mirror(eu, us);
    discarded = await mirror.flags();
    await until('the problem in the status', async () => (await us.status())[0]!.problem?.includes('tombstones'));
    expect(await us.values('accounts')).toEqual(['admin', 'guest']);
  }
  await copy(eu, us, ['accounts'], { discarded });
  expect(await us.values('accounts')).toEqual(await eu.values('accounts'));
  await us.promote();
  expect(us.warnings).toEqual([]);
});

test('warns when such a topic is promoted', async () => {
  await copyAccounts();
  await put(eu, 'ann=');
  await compactTo('guest');
  await using mirror = new Mirror(eu, us);
  await mirror.flags();
  await us.promote();
  expect(us.warnings).toEqual([expect.stringContaining('missed tombstones')]);
});

test('crosses gaps that held only superseded records, and keys that it never had', async () => {
  await copyAccounts();
  await put(eu, 'ann=old', 'cay=new', 'cay=', 'ann=new');
  await compactTo('guest', 'new');
  await copy(eu, us, ['accounts']);
  expect((await us.values('accounts')).filter((value) => value !== 'last')).toEqual(['admin', 'guest', 'new']);
  await us.promote();
  expect(us.warnings).toEqual([]);
});

test.each([1, 2, 100])('compares the keys %i at a time', async (keysMax) => {
  for (const { admin } of [eu, us]) await admin.createTopic({ name: 'accounts' });
  const pair = { source: eu.client, target: us.client, topic: 'accounts', partition: 0 };
  await put(us, 'a=1', 'b=1', 'c=1', 'd=1', 'a=', 'd=', 'e=1');
  await put(eu, 'x=1', 'b=1', 'c=1', 'x=1', 'x=1', 'x=1', 'x=1');
  expect(await lacksTombstone(pair, keysMax)).toBe(true);
  await put(eu, 'e=');
  expect(await lacksTombstone(pair, keysMax)).toBe(false);
  await put(us, 'f=1');
  await eu.admin.trim('accounts', 8);
  expect(await lacksTombstone(pair, keysMax)).toBe(false);
});

test('trims the copy when the source has trimmed past its tail, so that a reused stream is copied', async () => {
  await eu.admin.createTopic({ name: 'runs', streams: true });
  const stream = eu.client.topic('runs', utf8).stream('nightly');
  await stream.append('yesterday', { close: true });
  await copy(eu, us, ['runs']);
  const { offset } = await eu.client.topic('runs', utf8).append({ key: 'other', value: 'missed' });
  await eu.admin.trim('runs', offset! + 1);
  await stream.append('today');
  await copy(eu, us, ['runs']);
  expect(await us.values('runs')).toEqual(['today']);
  await expect(us.client.topic('runs').read({ from: { offset: offset! } })).rejects.toMatchObject({ code: 'TRIMMED' });
});

test('keeps a redriven job whose record was trimmed, if the mirror stops between the gap and its trim', async () => {
  await eu.admin.createTopic({ name: 'orders' });
  await eu.admin.ensureQueue({ topic: 'orders', name: 'mails', from: 'earliest' });
  await copy(eu, us, ['orders', 'orders.dead']);
  await eu.append('orders', 'a');
  for await (const job of eu.client.topic('orders').queue('mails').jobs()) {
    await job.reject('no');
    break;
  }
  await until('the redrive', async () => (await eu.admin.redriveQueue('orders', 'mails')) === 1);
  await eu.admin.trim('orders', 1);
  const target = (client: Client): Client =>
    intercepted(client, (method, _, call) => (method === 'trim' ? Promise.reject(new LogError('TIMEOUT')) : call()));
  {
    await using mirror = new Mirror(eu, us, { target });
    await until('the gap', async () => (await us.client.topic('orders').tail()).offset === 1);
    await mirror.round('orders.dead');
  }
  expect(await us.client.topic('orders').tail()).toMatchObject({ earliest: 0, offset: 1 });
  await us.promote();
  expect(await us.work('orders', 'mails', 1)).toEqual(['a']);
  await expect(us.client.topic('orders').read({ from: { offset: 0 } })).rejects.toMatchObject({ code: 'TRIMMED' });
});

test('starts the streams of a copy at the offset of its source', async () => {
  await eu.admin.createTopic({ name: 'chats' });
  await copy(eu, us, ['chats']);
  const chats = eu.client.topic('chats', utf8);
  for (const value of ['a', 'b']) await chats.append({ key: 'room', value });
  await eu.admin.enableStreams('chats');
  await chats.stream('room').append('c');
  await using _mirror = new Mirror(eu, us);
  await until('the records', async () => (await us.values('chats')).length === 3);
  expect(await us.admin.describeTopic('chats')).toMatchObject({ streams: true, partitions: [{ streamsFrom: 2 }] });
});

test.each([false, true])(
  'follows a grown topic that was trimmed to get streams, with a queue: %s',
  async (hasQueue) => {
    await eu.admin.createTopic({ name: 'chats', partitions: 2 });
    if (hasQueue) await eu.admin.ensureQueue({ topic: 'chats', name: 'index' });
    const chats = eu.client.topic('chats', utf8);
    for (let room = 0; room < 20; room++) await chats.append({ key: `room ${room}`, value: 'old' });
    await eu.admin.setPartitions('chats', 4);
    await copy(eu, us, ['chats']);
    for (const { partition, tail } of (await eu.admin.describeTopic('chats')).partitions) {
      await eu.admin.trim('chats', tail, partition);
    }
    await eu.admin.enableStreams('chats');
    await chats.stream('room 0').append('new');
    // Each partition waits for a round of its own.
    await using _mirror = new Mirror(eu, us, { stateMs: 200 });
    const boundsIn = async ({ admin }: typeof eu): Promise<string> =>
      (await admin.describeTopic('chats')).partitions.map((one) => [one.earliest, one.streamsFrom, one.tail]).join(' ');
    await until('the switch', async () => (await boundsIn(us)) === (await boundsIn(eu)));
    expect(await us.admin.describeTopic('chats')).toMatchObject({ streams: true });
  },
);
