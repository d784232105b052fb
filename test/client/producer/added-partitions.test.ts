/** Clients that still place keys by the old count after partitions were added. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished, test, vi } from 'vitest';
import { Connection } from '../../../src/client/connection/connection.ts';
import { Requests } from '../../../src/client/connection/requests.ts';
import { LogError, type ProducerOptions, utf8 } from '../../../src/client/index.ts';
import { partitionOfKey } from '../../../src/protocol/index.ts';
import { testBroker } from '../../../src/testing/index.ts';

type Append = Connection['append'];

const KEYS = [...'abcdefgh'];
const homeOf = (key: string): number => partitionOfKey(Buffer.from(key), 4);
/** A key that leaves partition 0. */
const MOVING = KEYS.find((key) => homeOf(key) > 0)!;

/** A topic with one partition, which the client has looked up. */
async function setUp(nodes: 1 | 3 = 1) {
  const broker = await testBroker({ nodes });
  onTestFinished(() => broker.stop());
  const operator = broker.client();
  await operator.admin.createTopic({ name: 'orders' });
  const orders = broker.client().topic('orders', utf8);
  await orders.append({ value: 'first' });
  return {
    orders,
    grow: () => operator.admin.setPartitions('orders', 4),
    /** The values of each partition, without the first record. */
    stored: (): Promise<string[][]> =>
      Promise.all(
        [0, 1, 2, 3].map(async (partition) => {
          const { records } = await operator.topic('orders', utf8).read({ partition, level: 'linearizable' });
          return records.map(({ value }) => value).filter((value) => value !== 'first');
        }),
      ),
  };
}

/** The partitions of values that begin with their keys. */
function placed(values: readonly string[]): string[][] {
  return [0, 1, 2, 3].map((partition) => values.filter((value) => homeOf(value[0]!) === partition));
}

/** Hands the next append to `intercept` in place of the connection. */
function interceptOnce(intercept: (send: Append, ...call: Parameters<Append>) => void): void {
  const { append } = Connection.prototype;
  const spy = vi.spyOn(Connection.prototype, 'append').mockImplementationOnce(function (this: Connection, ...call) {
    intercept(append.bind(this), ...call);
  });
  onTestFinished(() => spy.mockRestore());
}

const lost = (): LogError => new LogError('TIMEOUT', 'The response was lost.');
const recordOf = (value: string) => ({ key: value[0]!, value });
const NAMED: ProducerOptions = { id: 'import', epoch: 7 };

test.each([{}, NAMED])('a producer with %o places its pipelined records again, in order', async (options) => {
  const { orders, grow, stored } = await setUp(3);
  const producer = orders.producer({ ...options, maxBatchRecords: 3 });
  await producer.send({ value: 'first' });
  await grow();
  const values = Array.from({ length: 80 }, (_, at) => `${KEYS[at % KEYS.length]}${at}`);
  const acks = values.slice(0, 40).map((value) => producer.send(recordOf(value)));
  for (const value of values.slice(40)) {
    producer.enqueue(recordOf(value));
    await sleep(1);
  }
  await producer.flush();
  expect(await stored()).toEqual(placed(values));
  expect((await Promise.all(acks)).map(({ partition }) => partition)).toEqual(
    values.slice(0, 40).map((value) => homeOf(value[0]!)),
  );
});

test('flush() waits for the records that are placed again, and explicit partitions stay', async () => {
  const { orders, grow, stored } = await setUp();
  const producer = orders.producer();
  await producer.send({ value: 'first' });
  await grow();
  producer.enqueue({ key: MOVING, value: 'explicit', partition: 0 });
  producer.enqueue(recordOf(MOVING));
  await producer.flush();
  expect(producer.bufferedBytes).toBe(0);
  expect(await stored()).toEqual([['explicit'], ...placed([MOVING]).slice(1)]);
});

test('a named producer keeps its epoch, so a successor with the next one loses nothing', async () => {
  const { orders, grow, stored } = await setUp();
  const producer = orders.producer(NAMED);
  await producer.send({ value: 'first' });
  await grow();
  await producer.send({ value: 'old', partition: 0 });
  await orders.producer({ ...NAMED, epoch: 8 }).send({ value: 'new', partition: 0 });
  expect((await stored())[0]).toEqual(['old', 'new']);
});

test('a producer that learns the count from a refresh lets no new record pass one that is in flight', async () => {
  const { orders, grow, stored } = await setUp();
  const producer = orders.producer();
  await producer.send({ value: 'first' });
  await grow();
  interceptOnce((send, ...call) => setTimeout(() => send(...call), 500));
  producer.enqueue(recordOf(`${MOVING}1`));
  await sleep(10);
  await orders.append({ key: MOVING, value: 'first' });
  producer.enqueue(recordOf(`${MOVING}2`));
  await producer.flush();
  expect(await stored()).toEqual(placed([`${MOVING}1`, `${MOVING}2`]));
});

const CALLS = ['append', 'enqueue', 'send', 'named send'] as const;

async function senderOf(orders: Awaited<ReturnType<typeof setUp>>['orders'], call: (typeof CALLS)[number]) {
  if (call === 'append' || call === 'enqueue') return (value: string) => orders[call](recordOf(value));
  const producer = orders.producer(call === 'send' ? {} : NAMED);
  await producer.send({ value: 'first' });
  return (value: string) => producer.send(recordOf(value));
}

test.each(CALLS)('%s: a batch that was stored before the growth, but not answered, stays where it is', async (call) => {
  const { orders, grow, stored } = await setUp();
  const send = await senderOf(orders, call);
  interceptOnce((pass, message, batch, { onNack }) =>
    pass(message, batch, { onAck: () => void grow().then(() => onNack(lost())), onNack }),
  );
  await send(MOVING);
  expect(await stored()).toEqual([[MOVING], [], [], []]);
});

test.each(CALLS)('%s: an attempt that arrives after the records were placed again is refused', async (call) => {
  const { orders, grow, stored } = await setUp();
  const send = await senderOf(orders, call);
  let sendLate = (): Promise<unknown> => Promise.reject(new Error('no append was held back'));
  interceptOnce((pass, message, batch, { onNack }) => {
    const copy = batch.slice();
    sendLate = () => new Promise((resolve) => pass(message, copy, { onAck: resolve, onNack: resolve }));
    void grow().then(() => onNack(lost()));
  });
  await send(MOVING);
  expect(await sendLate()).toMatchObject({ code: 'INVALID', outcome: 'none', details: { partitions: 4 } });
  expect(await stored()).toEqual(placed([MOVING]));
});

test('merged calls and a list of jobs follow their keys, and a call with a partition stays', async () => {
  const { orders, grow, stored } = await setUp();
  await grow();
  await Promise.all([
    orders.append({ key: MOVING, value: 'explicit', partition: 0 }),
    ...KEYS.map((key) => orders.append(recordOf(`${key} append`))),
    ...KEYS.map((key) => orders.enqueue(recordOf(`${key} job`))),
    orders.enqueue(KEYS.map((key) => recordOf(`${key} list`))),
  ]);
  const expected = placed(KEYS.flatMap((key) => [`${key} append`, `${key} job`, `${key} list`]));
  expected[0]!.push('explicit');
  expect((await stored()).map((values) => values.sort())).toEqual(expected.map((values) => values.sort()));
});

test.each(['append', 'appendLater', 'enqueue', 'send'] as const)('%s can name an added partition', async (call) => {
  const { orders, grow } = await setUp();
  const producer = orders.producer();
  await producer.send({ value: 'first' });
  const send = (partition: number): Promise<unknown> => {
    const record = { value: 'explicit', partition };
    if (call === 'appendLater') return orders.appendLater(record, { afterMs: 0 });
    return call === 'send' ? producer.send(record) : orders[call](record);
  };
  await expect(send(3)).rejects.toMatchObject({ code: 'PARTITION_NOT_FOUND', outcome: 'none' });
  await grow();
  await send(3);
  const { records } = await orders.read({ partition: 3, waitMs: 10_000 });
  expect(records).toMatchObject([{ value: 'explicit' }]);
});

test("a producer's enqueue() throws for an unknown partition, and a later call can name it", async () => {
  const { orders, grow, stored } = await setUp();
  const producer = orders.producer();
  await producer.send({ value: 'first' });
  await grow();
  expect(() => producer.enqueue({ value: 'refused', partition: 3 })).toThrow('no partition 3');
  await sleep(100);
  producer.enqueue({ value: 'explicit', partition: 3 });
  await producer.close();
  expect(await stored()).toEqual([[], [], [], ['explicit']]);
});

test('calls for a missing partition share their refreshes, and pause between them', async () => {
  const { orders } = await setUp();
  const run = vi.spyOn(Requests.prototype, 'run');
  onTestFinished(() => run.mockRestore());
  const startMs = Date.now();
  for (let round = 0; round < 5; round++) {
    const calls = [1, 2, 3].map((partition) => orders.append({ value: '', partition }));
    await Promise.all(calls.map((call) => expect(call).rejects.toThrow('no partition')));
  }
  expect(run).toHaveBeenCalledTimes(5);
  expect(Date.now() - startMs).toBeGreaterThanOrEqual(300);
});
