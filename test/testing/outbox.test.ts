/** Outboxes, as applications use them. */
// @module-tag slow
import { runInNewContext } from 'node:vm';
import { afterEach, expect, test } from 'vitest';
import { type Client, type ClientEvent, LogError, type Outbox, utf8 } from '../../src/client/index.ts';
import { createBroker } from '../../src/index.ts';
import { type TestBroker, testBroker } from '../../src/testing/index.ts';
import { eventually } from '../support/eventually.ts';

let broker: TestBroker | undefined;

afterEach(() => broker?.stop());

async function started(): Promise<{ broker: TestBroker; client: Client }> {
  broker = await testBroker();
  const client = broker.client();
  for (const name of ['orders', 'mails']) await client.admin.createTopic({ name, partitions: 3 });
  return { broker, client };
}

async function valuesOf(client: Client, topic: string): Promise<readonly string[]> {
  const values: string[] = [];
  for await (const { value } of client.topic(topic, utf8).subscribe({ from: 'earliest', to: 'tail' })) {
    values.push(value);
  }
  return values.sort();
}

const prepareBoth = (outbox: Outbox, name: string) =>
  outbox.prepare(
    [
      { topic: 'orders', key: name, value: name, headers: { h: '1' } },
      { topic: 'mails', value: Buffer.from(`mail ${name}`) },
    ],
    { ref: name },
  );

test('records of several topics come when they are committed, and never after a rollback', async () => {
  const { client } = await started();
  const outbox = client.outbox('checkout', { check: () => 'rollback' });
  const [a, b] = [await prepareBoth(outbox, 'a'), await prepareBoth(outbox, 'b')];
  expect(await client.admin.listPrepared()).toMatchObject([
    { outbox: 'checkout', ref: 'a', id: a.id, records: 2, checks: 0 },
    { ref: 'b' },
  ]);
  expect(await valuesOf(client, 'orders')).toEqual([]);
  await Promise.all([a.commit(), a.commit()]);
  await b.rollback();
  await expect(b.commit()).rejects.toMatchObject({ code: 'DECIDED', outcome: 'none' });
  await expect(a.rollback()).rejects.toMatchObject({ code: 'DECIDED' });
  await eventually(async () => (await valuesOf(client, 'mails')).length === 1, { what: 'the mail' });
  await eventually(async () => (await valuesOf(client, 'orders')).length === 1, { what: 'the order' });
  expect([await valuesOf(client, 'orders'), await valuesOf(client, 'mails')]).toEqual([['a'], ['mail a']]);
  expect(await client.admin.listPrepared({ outbox: 'checkout' })).toEqual([]);
});

test('another process is asked about those of a dead one, until it can say', async () => {
  const { broker, client } = await started();
  const dead = broker.client();
  const checkAfterMs = 3_600_000;
  const gone = dead.outbox('checkout', { check: () => 'rollback', checkAfterMs });
  for (const name of ['a', 'b']) await prepareBoth(gone, name);
  await dead.close();
  const events: ClientEvent[] = [];
  void (async () => {
    for await (const event of client.events()) events.push(event);
  })();
  let isDown = true;
  const outbox = client.outbox('checkout', {
    checkAfterMs,
    checkStoresRollback: true,
    check: async (ref) => {
      if (isDown) throw new Error('the database is down');
      return ref === 'a' ? 'commit' : 'rollback';
    },
  });
  await broker.advance(checkAfterMs / 2);
  expect([await valuesOf(client, 'orders'), events.length]).toEqual([[], 0]);
  await broker.advance(checkAfterMs);
  expect(events).toContainEqual({ kind: 'check-failed', outbox: 'checkout', error: expect.any(LogError) });
  isDown = false;
  await broker.advance(60_000);
  expect([await valuesOf(client, 'orders'), await valuesOf(client, 'mails')]).toEqual([['a'], ['mail a']]);
  expect(await client.admin.listPrepared()).toEqual([]);
  await outbox.stop();
});

test('a check that hangs does not hold up the others', async () => {
  const { client } = await started();
  const outbox = client.outbox('checkout', {
    checkAfterMs: 1,
    check: (ref) => (ref === 'a' ? new Promise(() => undefined) : 'commit'),
  });
  await prepareBoth(outbox, 'a');
  // The count rises with every poll of the outbox.
  await eventually(async () => (await client.admin.listPrepared())[0]!.checks >= 1, { what: 'the first check' });
  await prepareBoth(outbox, 'b');
  await eventually(async () => (await valuesOf(client, 'orders')).length === 1, { what: 'the second one' });
  expect(await valuesOf(client, 'orders')).toEqual(['b']);
});

test('time can be advanced while a check hangs', async () => {
  const { broker, client } = await started();
  let checks = 0;
  const check = (): Promise<never> => {
    checks += 1;
    return new Promise(() => undefined);
  };
  await prepareBoth(client.outbox('checkout', { check, checkAfterMs: 60_000 }), 'a');
  await broker.advance(120_000);
  expect(checks).toBe(1);
  await client.topic('orders', utf8).appendLater({ value: 'later' }, { afterMs: 60_000 });
  await broker.advance(120_000);
  expect(await valuesOf(client, 'orders')).toEqual(['later']);
});

test('what is wrong is refused before anything is prepared', async () => {
  const { client } = await started();
  const check = () => 'commit' as const;
  expect(() => client.outbox('a b', { check })).toThrow('outbox name');
  expect(() => client.outbox('a', {} as never)).toThrow('check is a function');
  expect(() => client.outbox('a', { check, checkStoresRollback: 'false' as never })).toThrow('is true or false');
  const outbox = client.outbox('a', { check });
  const record = { topic: 'orders', value: 'x' };
  const cases: readonly (readonly [unknown, object | undefined, string])[] = [
    [[], undefined, 'records must be a list of 1 to 1000'],
    [{ value: 'x' }, undefined, 'name its topic'],
    [{ topic: 'none', value: 'x' }, undefined, 'none'],
    [{ topic: 'orders', value: 5 }, undefined, 'text or bytes'],
    [record, { ref: 5 }, 'ref must be a non-empty string'],
    [{ topic: 'orders', value: 'x'.repeat(3_000_000) }, undefined, 'over the limit'],
  ];
  for (const [records, options, text] of cases) {
    await expect(outbox.prepare(records as never, options as never), text).rejects.toThrow(text);
  }
  expect(await client.admin.listPrepared()).toEqual([]);
});

test('a check that hangs is reported and called again, and does not keep stop() waiting', async () => {
  const { broker, client } = await started();
  const events: ClientEvent[] = [];
  void (async () => {
    for await (const event of client.events()) events.push(event);
  })();
  let hangs = true;
  const outbox = client.outbox('checkout', { check: () => (hangs ? new Promise(() => undefined) : 'commit') });
  await prepareBoth(outbox, 'a');
  await broker.advance(120_000);
  hangs = false;
  for (const ms of [60_000, 60_000]) await broker.advance(ms);
  const error = expect.objectContaining({ code: 'TIMEOUT' });
  expect(events).toContainEqual({ kind: 'check-failed', outbox: 'checkout', error });
  await eventually(async () => (await valuesOf(client, 'orders')).length === 1, { what: 'the order' });
  await outbox.stop();
});

test('the list of prepared records fails while their partition has no leader', async () => {
  broker = await testBroker({ nodes: 3 });
  const client = broker.client();
  await client.admin.createTopic({ name: 'orders' });
  await using outbox = client.outbox('checkout', { check: () => 'commit' });
  await outbox.prepare({ topic: 'orders', value: 'a' });
  for (const node of ['n1', 'n2']) await broker.kill(node);
  await broker.advance(3_000);
  await expect(client.admin.listPrepared()).rejects.toMatchObject({ code: 'NO_LEADER' });
});

test.each([1, 3] as const)('what follows commit() comes after its records, with %d nodes', async (nodes) => {
  broker = await testBroker({ nodes });
  const client = broker.client();
  await client.admin.createTopic({ name: 'orders', streams: true, partitions: 2 });
  const outbox = client.outbox('checkout', { check: () => 'commit' });
  for (const id of ['a', 'b', 'c']) {
    const prepared = await outbox.prepare({ topic: 'orders', key: id, value: 'placed' }, { ref: id });
    expect([await prepared.commit(), await prepared.commit()]).toEqual(['delivered', 'delivered']);
    const stream = client.topic('orders', utf8).stream(id);
    await stream.append('paid');
    await stream.close();
    const values: string[] = [];
    for await (const { value } of stream.read()) values.push(value);
    expect(values).toEqual(['placed', 'paid']);
  }
});

test('commit() says when records were dropped, or their ref was committed before', async () => {
  const { client } = await started();
  await client.admin.createTopic({ name: 'chats', streams: true });
  const outbox = client.outbox('checkout', { check: () => 'commit' });
  const closed = await outbox.prepare({ topic: 'chats', key: 'c', value: 'late' });
  await client.topic('chats', utf8).stream('c').append('first');
  await client.topic('chats', utf8).stream('c').close();
  expect(await closed.commit()).toBe('dropped');
  const [first, second] = [await prepareBoth(outbox, 'a'), await prepareBoth(outbox, 'a')];
  await client.admin.deleteTopic('mails');
  expect([await first.commit(), await second.commit()]).toEqual(['dropped', 'repeated']);
  expect(await valuesOf(client, 'orders')).toEqual(['a']);
});

test('commit() resolves as pending when a topic has no leader, and holds up no other transaction', async () => {
  broker = await testBroker({ nodes: 3 });
  const client = broker.client();
  await client.admin.createTopic({ name: 'orders' });
  const { partitions } = await client.admin.createTopic({ name: 'mails', replicas: 1 });
  const outbox = client.outbox('checkout', { check: () => 'commit' });
  const [mail, order] = [
    await outbox.prepare({ topic: 'mails', value: 'a' }),
    await outbox.prepare({ topic: 'orders', value: 'b' }),
  ];
  await broker.kill(partitions[0]!.replicas[0]!);
  await broker.advance(3_000);
  expect(await Promise.all([mail.commit(), order.commit()])).toEqual(['pending', 'delivered']);
  await broker.restart();
  await broker.advance(30_000);
  await eventually(async () => (await valuesOf(client, 'mails')).length === 1, { what: 'the mail' });
});

test('prepare() refuses what the limits of the node refuse in an append', async () => {
  const limits = { recordBytesMax: 4_096, batchBytesMax: 8_192 };
  await using node = await createBroker({ storage: 'memory', listen: false, limits });
  await node.ready();
  const client = node.client();
  await client.admin.createTopic({ name: 'orders' });
  const outbox = client.outbox('checkout', { check: () => 'commit' });
  const prepare = (...sizes: number[]) =>
    outbox.prepare(sizes.map((size) => ({ topic: 'orders', value: 'x'.repeat(size) })));
  await expect(prepare(4_097)).rejects.toMatchObject({ code: 'TOO_LARGE', details: { limitBytes: 4_096 } });
  await expect(prepare(3_000, 3_000, 3_000)).rejects.toMatchObject({ code: 'TOO_LARGE' });
  expect(await client.admin.listPrepared()).toEqual([]);
  expect(await (await prepare(4_096, 3_000)).commit()).toBe('delivered');
});

test.each([
  ['a value with an unpaired surrogate', { value: 'cut \ud83d' }],
  ['a key with an unpaired surrogate', { key: 'cut \ud83d', value: 'v' }],
  ['headers in a Map', { value: 'v', headers: new Map([['h', '1']]) as never }],
  ['headers in a Map of another realm', { value: 'v', headers: runInNewContext("new Map([['h', '1']])") as never }],
  ['headers in a Headers object', { value: 'v', headers: new Headers({ h: '1' }) as never }],
])('prepare() refuses %s, as append() does', async (_, record) => {
  const { client } = await started();
  const outbox = client.outbox('checkout', { check: () => 'rollback' });
  await expect(client.topic('orders', utf8).append(record)).rejects.toMatchObject({ code: 'INVALID' });
  await expect(outbox.prepare({ topic: 'orders', ...record })).rejects.toMatchObject({ code: 'INVALID' });
});

test('commit() compiles as a Promise<void>, and with its result', async () => {
  const { client } = await started();
  const prepared = await prepareBoth(client.outbox('shop', { check: () => 'rollback' }), 'a');
  const hook = (): Promise<void> => prepared.commit();
  await hook();
  const delivery = await prepared.commit();
  expect(delivery satisfies string).toBe('delivered');
});
