/** An outbox keeps the records of a committed transaction that is slow, fails to report, or reuses a ref. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { type Client, type Outbox, utf8 } from '../../src/client/index.ts';
import { createBroker } from '../../src/index.ts';
import { type TestBroker, testBroker } from '../../src/testing/index.ts';

const SLOW_MS = 80_000;
const ORDER = { topic: 'orders', value: 'created' };
const REFUSAL = { code: 'INVALID', outcome: 'none', message: expect.stringContaining('other records') };

let broker: TestBroker;
let client: Client;
let outbox: Outbox;
const database = new Set<string>();
/** It only reads, so it rolls back the records of a slow transaction. */
const check = (ref: string) => (database.has(ref) ? 'commit' : 'rollback');

beforeEach(async () => {
  database.clear();
  broker = await testBroker();
  client = broker.client();
  await client.admin.createTopic({ name: 'orders', partitions: 1 });
  outbox = client.outbox('checkout', { check });
});
afterEach(() => broker.stop());

async function untilChecked(): Promise<void> {
  await broker.advance(SLOW_MS);
  expect(await client.admin.listPrepared()).toEqual([]);
}

async function expectValues(...values: readonly string[]): Promise<void> {
  await untilChecked();
  const { records } = await client.topic('orders', utf8).read();
  expect(records.map(({ value }) => value)).toEqual(values);
}

test('commit() after the rollback of a check appends the records once, however often it is called', async () => {
  const prepared = await outbox.prepare(ORDER);
  await untilChecked();
  expect(await Promise.all([prepared.commit(), prepared.commit()])).toEqual(['delivered', 'delivered']);
  expect(await prepared.commit()).toBe('delivered');
  await expect(prepared.rollback()).rejects.toMatchObject({ code: 'DECIDED' });
  await expectValues('created');
});

test('a late commit() appends nothing after a retry has committed its ref', async () => {
  const slow = await outbox.prepare(ORDER, { ref: 'order-7' });
  await untilChecked();
  await (await outbox.prepare(ORDER, { ref: 'order-7' })).commit();
  expect(await slow.commit()).toBe('repeated');
  await expectValues('created');
});

const OUTCOMES = [false, true].flatMap((isSlow) =>
  (['commits', 'rolls back', 'loses the response to COMMIT'] as const).map((outcome) => ({ isSlow, outcome })),
);

test.each(OUTCOMES)('transaction() follows a database that $outcome (slow: $isSlow)', async ({ isSlow, outcome }) => {
  const error = new Error('the database failed');
  const call = outbox.transaction(ORDER, async (ref) => {
    if (isSlow) await untilChecked();
    if (outcome !== 'rolls back') database.add(ref);
    if (outcome !== 'commits') throw error;
    return 7;
  });
  if (outcome === 'commits') expect(await call).toEqual({ result: 7, delivery: 'delivered' });
  else await expect(call).rejects.toBe(error);
  await expectValues(...(outcome === 'rolls back' ? [] : ['created']));
});

test('transaction() does not commit if its work returns a list with a promise that rejects', async () => {
  const error = new Error('the database failed');
  await expect(outbox.transaction(ORDER, () => [Promise.reject(error)])).rejects.toBe(error);
  await expectValues();
});

test('transaction() leaves a verdict that it cannot send to the check of another process', async () => {
  const own = broker.client();
  const { delivery } = await own.outbox('checkout', { check }).transaction(ORDER, async (ref) => {
    database.add(ref);
    await own.close();
  });
  expect(delivery).toBe('pending');
  await expectValues('created');
});

test('transaction() rejects if it cannot send its verdict, and a check may have come first', async () => {
  const own = broker.client();
  const call = own.outbox('checkout', { check }).transaction(ORDER, () => untilChecked().then(() => own.close()));
  await expect(call).rejects.toMatchObject({ outcome: 'unknown', message: expect.stringContaining('has committed') });
});

test.each([true, false])('a check follows a slow transaction whose process dies (committed: %s)', async (commits) => {
  const own = broker.client();
  const died = Promise.withResolvers<void>();
  void own
    .outbox('checkout', { check })
    .transaction(ORDER, async (ref) => {
      await sleep(2 * SLOW_MS);
      expect(await client.admin.listPrepared()).toHaveLength(1);
      if (commits) database.add(ref);
      await own.close().then(died.resolve);
      await new Promise(() => undefined);
    })
    .catch(died.reject);
  await died.promise;
  await expectValues(...(commits ? ['created'] : []));
});

test('a slow transaction is not checked while it runs, and leaves no open attempt', async () => {
  const checked: string[] = [];
  const slow = client.outbox('slow', { check: (ref) => (checked.push(ref) ? 'rollback' : 'commit') });
  expect(await slow.transaction(ORDER, () => sleep(2 * SLOW_MS))).toMatchObject({ delivery: 'delivered' });
  expect([checked, await client.admin.listPrepared()]).toEqual([[], []]);
  await expectValues('created');
});

test('a check delivers the records within seven minutes if the work hangs after its commit', async () => {
  const response = Promise.withResolvers<void>();
  const call = outbox.transaction(ORDER, (ref) => database.add(ref) && response.promise);
  await sleep(7 * 60_000);
  expect((await client.topic('orders').read()).records).toHaveLength(1);
  response.resolve();
  expect(await call).toMatchObject({ delivery: 'delivered' });
  await expectValues('created');
});

test('transaction() runs no work for records that are refused, and prepares nothing without work', async () => {
  await expect(outbox.transaction({ ...ORDER, topic: 'none' }, (ref) => database.add(ref))).rejects.toThrow('none');
  await expect(outbox.transaction(ORDER, undefined as never)).rejects.toThrow('work is a function');
  expect([database.size, await client.admin.listPrepared()]).toEqual([0, []]);
});

test('other records are refused under a ref that is open or committed, also after a restart', async () => {
  await client.admin.createTopic({ name: 'mails' });
  const changes = [{ value: 'paid' }, { key: '' }, { topic: 'mails' }, { headers: { type: 'paid' } }, { afterMs: 5 }];
  const expectRefusals = async (): Promise<void> => {
    for (const records of [...changes.map((change) => [{ ...ORDER, ...change }]), [ORDER, ORDER]]) {
      await expect(outbox.prepare(records, { ref: 'order-7' })).rejects.toMatchObject(REFUSAL);
    }
  };
  const restart = () => broker.kill('n1').then(() => broker.restart());
  const first = await outbox.prepare(ORDER, { ref: 'order-7' });
  await restart();
  await expectRefusals();
  await first.commit();
  await restart();
  await expectRefusals();
  await expectValues('created');
});

test('a retry is a repeat at a later time and in another trace, and a rollback frees the ref', async () => {
  const prepare = (value: string, traceparent: string) =>
    outbox.prepare({ topic: 'orders', value, name: 'job', afterMs: 5, headers: { traceparent } }, { ref: 'order-7' });
  await (await prepare('failed', 'a')).rollback();
  expect(await (await prepare('created', 'b')).commit()).toBe('delivered');
  await broker.advance(1_000);
  expect(await (await prepare('created', 'c')).commit()).toBe('repeated');
  await expectValues('created');
});

test('at feature level 16, a late commit() works, and records are not compared', async () => {
  await using node = await createBroker({ storage: 'memory', listen: false, featureLevelMax: 16 });
  await node.ready();
  const old = node.client();
  await old.admin.createTopic({ name: 'orders' });
  const prepare = (value: string) => old.outbox('checkout', { check }).prepare({ ...ORDER, value }, { ref: 'order-7' });
  const first = await prepare('created');
  await old.admin.decidePrepared('checkout', first.id, 'rollback');
  expect(await first.commit()).toBe('delivered');
  expect(await (await prepare('paid')).commit()).toBe('repeated');
});
