/** An outbox keeps the records of a committed transaction that is slow, fails to report, or reuses a ref. */
// @module-tag slow
import { afterEach, beforeEach, expect, test } from 'vitest';
import { type Client, type ClientEvent, type Outbox, utf8 } from '../../src/client/index.ts';
import type { Verdict } from '../../src/protocol/index.ts';
import { type TestBroker, testBroker } from '../../src/testing/index.ts';

const SLOW_MS = 80_000;
const HOUR_MS = 3_600_000;
const ORDER = { topic: 'orders', value: 'created' };
const REFUSAL = { code: 'INVALID', outcome: 'none', message: expect.stringContaining('other records') };

let broker: TestBroker;
let client: Client;
let outbox: Outbox;
/** The table of verdicts. */
const database = new Map<string, Verdict>();
const STORING = { check: (ref: string) => database.getOrInsert(ref, 'rollback'), checkStoresRollback: true };
const READING = { check: (ref: string) => database.get(ref) ?? 'rollback' };

function commitInDatabase(ref: string): void {
  if (database.getOrInsert(ref, 'commit') !== 'commit') throw new Error('a check came first');
}

beforeEach(async () => {
  database.clear();
  broker = await testBroker();
  client = broker.client();
  await client.admin.createTopic({ name: 'orders', partitions: 1 });
  outbox = client.outbox('checkout', STORING);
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

test('commit() after the rollback of an operator appends the records once, however often it is called', async () => {
  const prepared = await outbox.prepare(ORDER);
  await client.admin.decidePrepared('checkout', prepared.id, 'rollback');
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

const OUTCOMES = ['commits', 'rolls back', 'loses the response to COMMIT'] as const;

test.each(OUTCOMES)('transaction() follows a database that %s', async (outcome) => {
  const error = new Error('the database failed');
  const call = outbox.transaction(ORDER, async (ref) => {
    if (outcome !== 'rolls back') commitInDatabase(ref);
    if (outcome !== 'commits') throw error;
    return 7;
  });
  if (outcome === 'commits') expect(await call).toEqual({ result: 7, delivery: 'delivered' });
  else await expect(call).rejects.toBe(error);
  await expectValues(...(outcome === 'rolls back' ? [] : ['created']));
});

test('a check that stores its rollback keeps a slow transaction from committing', async () => {
  const call = outbox.transaction(ORDER, (ref) => untilChecked().then(() => commitInDatabase(ref)));
  await expect(call).rejects.toThrow('a check came first');
  await expectValues();
});

test.each(['returns', 'throws', 'hangs', 'dies'])(
  'a check that only reads keeps the records of a transaction that commits after two days, and then %s',
  async (end) => {
    await outbox.stop();
    client.outbox('checkout', READING);
    const own = broker.client();
    const committed = Promise.withResolvers<void>();
    const call = own.outbox('checkout', READING).transaction(ORDER, async (ref) => {
      for (const ms of [SLOW_MS, HOUR_MS, 48 * HOUR_MS]) await broker.advance(ms);
      expect(await client.admin.listPrepared()).toMatchObject([{ ref, checks: expect.toSatisfy((n) => n >= 3) }]);
      commitInDatabase(ref);
      if (end === 'dies') await own.close();
      committed.resolve();
      if (end === 'throws') throw new Error('the response to COMMIT is lost');
      if (end !== 'returns') await new Promise(() => undefined);
    });
    call.catch(committed.reject);
    await committed.promise;
    await broker.advance(HOUR_MS);
    await expectValues('created');
  },
);

test('the rollback of a check that only reads is refused with its remedy, and rollback() still works', async () => {
  await outbox.stop();
  const events: ClientEvent[] = [];
  void (async () => {
    for await (const event of client.events()) events.push(event);
  })();
  const prepared = await client.outbox('checkout', READING).prepare(ORDER);
  await broker.advance(SLOW_MS);
  const error = expect.objectContaining({ message: expect.stringContaining('checkStoresRollback: true') });
  expect(events).toContainEqual({ kind: 'check-failed', outbox: 'checkout', error });
  expect(await client.admin.listPrepared()).toMatchObject([{ id: prepared.id }]);
  await prepared.rollback();
  await expectValues();
});

test('transaction() does not commit if its work returns a list with a promise that rejects', async () => {
  const error = new Error('the database failed');
  await expect(outbox.transaction(ORDER, () => [Promise.reject(error)])).rejects.toBe(error);
  await expectValues();
});

test('transaction() leaves a verdict that it cannot send to the check of another process', async () => {
  const own = broker.client();
  const { delivery } = await own.outbox('checkout', STORING).transaction(ORDER, async (ref) => {
    commitInDatabase(ref);
    await own.close();
  });
  expect(delivery).toBe('pending');
  await expectValues('created');
});

test('transaction() rejects if an operator has rolled its records back, and it cannot prepare them again', async () => {
  const call = outbox.transaction(ORDER, async (ref) => {
    await client.admin.decidePrepared('checkout', ref, 'rollback');
    await client.admin.deleteTopic('orders');
  });
  await expect(call).rejects.toMatchObject({ outcome: 'unknown', message: expect.stringContaining('has committed') });
});

test('transaction() runs no work for records that are refused, and prepares nothing without work', async () => {
  await expect(outbox.transaction({ ...ORDER, topic: 'none' }, commitInDatabase)).rejects.toThrow('none');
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
