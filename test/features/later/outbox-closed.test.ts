/** An outbox prepares records for a stream that is closed before or afterward. */
// @module-tag slow
import { expect, onTestFinished, test, vi } from 'vitest';
import { utf8 } from '../../../src/client/index.ts';
import { testBroker } from '../../../src/testing/index.ts';

async function setUp() {
  const broker = await testBroker({ nodes: 3 });
  onTestFinished(() => broker.stop());
  const client = broker.client();
  await client.admin.createTopic({ name: 'orders', streams: true, replicas: 1 });
  const orders = client.topic('orders', utf8);
  const stream = orders.stream('order-7');
  await stream.append('placed');
  const outbox = client.outbox('checkout', { check: () => 'rollback' });
  const prepare = (...keys: readonly string[]) =>
    outbox.prepare(keys.map((key) => ({ topic: orders, key, value: 'refunded' })));
  return { broker, admin: client.admin, stream, prepare };
}

test('prepare() refuses a transaction with a record for a closed stream, until that stream is deleted', async () => {
  const { admin, stream, prepare } = await setUp();
  await stream.close();
  const refusal = { code: 'CLOSED_STREAM', outcome: 'none', message: 'Stream "order-7" is closed.' };
  await expect(prepare('order-6', 'order-7')).rejects.toMatchObject(refusal);
  expect((await admin.run('listPrepared', {})).prepared).toEqual([]);
  await stream.delete();
  expect(await (await prepare('order-7')).commit()).toBe('delivered');
});

test('a repeated prepare gets the result of its first attempt, although the stream was closed in between', async () => {
  const { admin, stream } = await setUp();
  const records = [{ topic: 'orders', key: 'order-7', value: 'refunded' }];
  const prepare = (id: string) => admin.run('prepare', { outbox: 'checkout', id, records });
  const { preparedMs } = await prepare('first');
  await stream.close();
  expect(await prepare('first')).toMatchObject({ id: 'first', preparedMs });
  await admin.run('decide', { outbox: 'checkout', id: 'first', verdict: 'rollback' });
  await expect(prepare('first')).rejects.toMatchObject({ code: 'DECIDED' });
  await expect(prepare('second')).rejects.toMatchObject({ code: 'CLOSED_STREAM' });
});

test('prepare() accepts records while their partition has no leader', async () => {
  const { broker, prepare } = await setUp();
  await (await prepare('order-6')).rollback();
  await broker.kill('leader', 'orders');
  expect(await prepare('order-7')).toHaveProperty('id');
});

test('commit() warns once of records whose stream was closed after prepare()', async () => {
  const { stream, prepare } = await setUp();
  const stderr = vi.spyOn(process.stderr, 'write').mockReturnValue(true);
  onTestFinished(() => stderr.mockRestore());
  const [first, second] = [await prepare('order-7'), await prepare('order-7')];
  await stream.close();
  expect([await first.commit(), await second.commit()]).toEqual(['dropped', 'dropped']);
  expect(stderr.mock.calls).toEqual([[expect.stringContaining(`has dropped records of transaction ${first.id}`)]]);
});
