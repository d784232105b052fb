/** Added partitions start in order, although the offsets around a growth have no records. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { type Client, LogError, utf8 } from '../../../src/client/index.ts';
import { formatCursor, parseCursor } from '../../../src/protocol/index.ts';
import { Scene } from '../backup/support/scene.ts';
import { copy, intercepted, Mirror, Region, until } from '../mirror/support.ts';

const KEYS = [...'abcdefghijkl'];

async function write(client: Client, value: string): Promise<void> {
  for (const key of KEYS) await client.topic('orders', utf8).append({ key, value, isNull: value === '' });
}

async function tailOf(client: Client, partition: number): Promise<number> {
  return (await client.topic('orders').tail(partition)).offset;
}

/** Starts each kind of reader at this offset of partition 0, and notes the partitions of their records in order. */
async function startReaders({ client, url }: Region, offset = 0) {
  const seen = { subscription: '', group: '', events: '' };
  const orders = client.topic('orders', utf8);
  const group = `from-${offset}`;
  const join = () => {
    const member = orders.subscribe({
      group,
      onGained: (partitions): void => {
        if (offset > 0 && partitions.includes(0)) member.seek({ offset }, 0);
      },
    });
    return member;
  };
  const [subscription, members] = [orders.subscribe({ from: { 0: offset } }), [join(), join()]];
  const read = async (records: AsyncIterable<{ partition: number }>, kind: keyof typeof seen): Promise<void> => {
    for await (const { partition } of records) seen[kind] += partition;
  };
  const { seen: log } = parseCursor((await orders.read({ partition: 0 })).cursor).get(0)!;
  const response = await fetch(`http://${new URL(url).host}/v1/topics/orders/records`, {
    headers: {
      accept: 'text/event-stream',
      'last-event-id': formatCursor([[0, { offset, seen: { ...log, term: 0 } }]]),
    },
  });
  expect(response.status).toBe(200);
  const events = response.body!.pipeThrough(new TextDecoderStream()).getReader();
  const readEvents = async (): Promise<void> => {
    let text = '';
    for (let next = await events.read(); !next.done; next = await events.read()) {
      text += next.value;
      seen.events = [...text.matchAll(/"partition":(\d)/g)].map(([, partition]) => partition).join('');
    }
  };
  const loops = [read(subscription, 'subscription'), ...members.map((member) => read(member, 'group')), readEvents()];
  const stop = async (): Promise<void> => {
    await Promise.all([subscription.close(), ...members.map((member) => member.close()), events.cancel(), ...loops]);
  };
  return { seen, [Symbol.asyncDispose]: stop };
}

const inAll = (order: string) => ({ subscription: order, group: order, events: order });

async function expectReplay(region: Region, order: string): Promise<void> {
  await using readers = await startReaders(region);
  await sleep(10_000);
  expect(readers.seen).toEqual(inAll(order));
}

/** Runs a mirror whose link fails between a gap at this offset of partition 0 and the records that follow the gap. */
async function mirrorUntilGap(eu: Region, us: Region, offset: number, source = (client: Client) => client) {
  const hasGap = async (): Promise<boolean> => (await tailOf(us.client, 0)) > offset;
  const target = (client: Client): Client =>
    intercepted(client, async (method, [name], call) => {
      if (method === 'append' && name === 'orders' && (await hasGap())) throw new LogError('TIMEOUT');
      return await call();
    });
  await using _mirror = new Mirror(eu, us, { source, target });
  await until('the gap', hasGap);
}

/** Copies the orders with a group of two members, which begins at this offset of partition 0. */
async function countCopiedExactlyOnce({ client, admin }: Region, next: number): Promise<number> {
  await admin.createTopic({ name: 'output' });
  await admin.savePositions('exact', [{ topic: 'orders', partition: 0, next }]);
  const output = client.topic('output', utf8);
  const members = [1, 2].map(() => client.topic('orders', utf8).subscribe({ group: 'exact' }));
  const runs = members.map((member) =>
    member.run(
      ({ records, append }) => {
        for (const { value } of records) append({ topic: output, value });
      },
      { exactlyOnce: true },
    ),
  );
  await sleep(20_000);
  await Promise.all([...members.map((member) => member.close()), ...runs]);
  return (await output.tail(0)).offset;
}

test('compaction may remove the keys before a growth, and the first records after it, also before a backup', async () => {
  await using eu = await Region.start();
  await using us = await Region.start();
  await using scene = await Scene.start();
  const { client, admin } = eu;
  const orders = client.topic('orders', utf8);
  await admin.createTopic({ name: 'orders', compaction: { tombstoneRetentionMs: 1_000, maxLagMs: 1_000 } });
  for (const value of ['1', '']) await write(client, value);
  await admin.run('setPartitions', { topic: 'orders', partitions: 2, evenIfCompacted: true });
  for (const value of ['2', '3']) await orders.append({ key: 'moved', value, partition: 1 });
  await sleep(30_000);
  const offsetsIn = async (partition: number) => (await orders.read({ partition })).records.map(({ offset }) => offset);
  // The last tombstone stays, so that a record follows the gap.
  expect([await offsetsIn(0), await offsetsIn(1)]).toEqual([[2 * KEYS.length - 1], [1]]);
  await scene.save('backup', { client });
  await scene.restore('backup', { client: us.client });
  for (const region of [eu, us]) await expectReplay(region, '01');
});

test('a gap at the end of a promoted partition holds back no reader', async () => {
  await using eu = await Region.start();
  await using us = await Region.start();
  await eu.admin.createTopic({ name: 'orders' });
  await write(eu.client, '1');
  await copy(eu, us, ['orders']);
  await write(eu.client, 'trimmed');
  await eu.admin.setPartitions('orders', 2);
  await write(eu.client, '2');
  await eu.admin.trim('orders', 2 * KEYS.length, 0);
  const added = await tailOf(eu.client, 1);
  // The added partition is copied first.
  const source = (client: Client): Client =>
    intercepted(client, async (method, [, options], call) => {
      if (method === 'readBatches' && (options as { partition: number }).partition === 0)
        await until('the added partition', async () => (await tailOf(us.client, 1)) === added);
      return await call();
    });
  await mirrorUntilGap(eu, us, KEYS.length, source);
  await us.promote();
  expect(await tailOf(us.client, 0)).toBe(2 * KEYS.length);
  await expectReplay(us, '0'.repeat(KEYS.length) + '1'.repeat(added));

  await using readers = await startReaders(us, KEYS.length);
  await sleep(10_000);
  expect(readers.seen).toEqual(inAll('1'.repeat(added)));
  expect(await countCopiedExactlyOnce(us, KEYS.length + 1)).toBe(added);

  await us.append('orders', 'next');
  await sleep(10_000);
  expect(readers.seen).toEqual(inAll(`${'1'.repeat(added)}0`));
});

test.each([1, 100])('a growth after the promotion waits only for the %i records before a gap', async (count) => {
  await using eu = await Region.start();
  await using us = await Region.start();
  await eu.admin.createTopic({ name: 'orders' });
  for (let sent = 0; sent < count; sent++) await eu.append('orders', 'copied');
  await copy(eu, us, ['orders']);
  await write(eu.client, 'trimmed');
  await eu.append('orders', 'lost');
  await eu.admin.trim('orders', count + KEYS.length, 0);
  await mirrorUntilGap(eu, us, count);
  await us.promote();
  await us.admin.setPartitions('orders', 2);
  await us.client.topic('orders', utf8).append({ value: 'added', partition: 1 });
  await sleep(5_000);
  expect((await us.admin.describeTopic('orders')).growths).toEqual([{ from: 1, tails: [count] }]);
  await expectReplay(us, `${'0'.repeat(count)}1`);
});

test.each([
  ['earliest', ['copied', 'added']],
  ['error', ['copied', 'TRIMMED']],
] as const)('a reader before a gap notices its trim, with onTrimmed: %s', async (onTrimmed, expected) => {
  await using eu = await Region.start();
  await using us = await Region.start();
  await eu.admin.createTopic({ name: 'orders' });
  await eu.append('orders', 'copied');
  await copy(eu, us, ['orders']);
  const seen: string[] = [];
  const subscription = us.client.topic('orders', utf8).subscribe({ onTrimmed });
  const loop = (async () => {
    for await (const { value } of subscription) seen.push(value);
  })().catch((error: LogError) => seen.push(error.code));
  await eu.append('orders', 'trimmed');
  await eu.admin.setPartitions('orders', 2);
  await eu.client.topic('orders', utf8).append({ value: 'added', partition: 1 });
  await sleep(2_000);
  await eu.admin.trim('orders', 2, 0);
  await using _mirror = new Mirror(eu, us, { pollMs: 200 });
  await sleep(60_000);
  await Promise.all([subscription.close(), loop]);
  expect(seen).toEqual(expected);
});
