/** A producer with an id dies, and another process sends the same input in the same epoch. */
// @module-tag slow
import { Readable } from 'node:stream';
import { expect, onTestFinished, test, vi } from 'vitest';
import { Topics } from '../../../src/broker/topics/topics.ts';
import { Connection } from '../../../src/client/connection/connection.ts';
import { Requests } from '../../../src/client/connection/requests.ts';
import { json, LogError, type NewRecord, type ProducerOptions } from '../../../src/client/index.ts';
import { partitionOfKey } from '../../../src/protocol/index.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { outcomeOf, scene } from '../support/setup.ts';

type Input = readonly NewRecord<number, string>[];

const NAMED = { id: 'import', epoch: 7, replay: true };
const NEW = { replay: false };
const NUMBERS = Array.from({ length: 60 }, (_, at) => at);
const KEYLESS: Input = NUMBERS.map((value) => ({ value }));
const KEYED: Input = NUMBERS.map((value) => ({ key: `customer ${value}`, value }));
const INPUTS = { keyless: KEYLESS, keyed: KEYED };
const KINDS = ['keyless', 'keyed'] as const;
const REFUSED = 'PRODUCER_FENCED none';

async function setUp(partitions: number, nodes: 1 | 3 = 1) {
  const broker = await testBroker({ nodes });
  onTestFinished(async () => {
    await broker.stop();
    vi.restoreAllMocks();
  });
  const operator = broker.client();
  await operator.admin.createTopic({ name: 'orders', partitions, replicas: 1 });
  const start = (options: ProducerOptions = {}) =>
    broker
      .client({ requestTimeoutMs: nodes === 1 ? 30_000 : 3_000 })
      .topic('orders', json<number>())
      .producer({ ...NAMED, ...options });
  return {
    broker,
    admin: operator.admin,
    start,
    /** Runs one process to its end. */
    load: (input: Input, options?: ProducerOptions): Promise<string> => {
      const producer = start(options);
      for (const record of input) producer.enqueue(record);
      return outcomeOf(producer.close());
    },
    grow: (count: number) => operator.admin.setPartitions('orders', count, { anyOrder: true }),
    stored: async (): Promise<number[]> => {
      const values: number[] = [];
      const topic = operator.topic('orders', json<number>());
      for (const { partition } of (await operator.admin.describeTopic('orders')).partitions) {
        values.push(...(await topic.read({ partition, level: 'linearizable' })).records.map(({ value }) => value));
      }
      return values.filter((value) => value >= 0).sort((a, b) => a - b);
    },
  };
}

/** Runs `before` ahead of the next appends, which wait for it. */
function beforeNextAppend(before: () => Promise<unknown>): void {
  const { append } = Connection.prototype;
  let done: Promise<unknown> | undefined;
  const spy = vi.spyOn(Connection.prototype, 'append').mockImplementation(function (this: Connection, ...call) {
    done ??= before().finally(() => spy.mockRestore());
    void done.then(() => append.apply(this, call));
  });
}

test.each(KINDS)('a replay of %s records in other batches stores each once', async (kind) => {
  const { load, stored } = await setUp(4);
  await load(INPUTS[kind].slice(0, 37), { ...NEW, maxBatchRecords: 5 });
  expect(await load(INPUTS[kind], { maxBatchRecords: 3 })).toBe('ok');
  expect(await stored()).toEqual(NUMBERS);
});

test.each([undefined, 1])('new input in a used epoch stores nothing, with the partition %s', async (partition) => {
  const { load, start, stored } = await setUp(4);
  await load([{ value: 0, partition: 3 }], NEW);
  const producer = start(NEW);
  await expect(producer.send({ value: 1, partition })).rejects.toMatchObject({
    code: 'PRODUCER_FENCED',
    outcome: 'none',
    message: expect.stringMatching(/producer "import" with epoch 7.*higher epoch.*replay: true/),
  });
  expect(() => producer.resume()).toThrow('replay: true');
  expect(await load(KEYLESS, { ...NEW, epoch: 6 })).toBe(REFUSED);
  expect(await stored()).toEqual([0]);
  expect(await load(KEYLESS.slice(1), { ...NEW, epoch: 8 })).toBe('ok');
  expect(await stored()).toEqual(NUMBERS);
});

test.each([false, true])('a producer stops at a refused record; after the lookup: %s', async (isLookedUp) => {
  const { load, start, stored } = await setUp(4);
  const producer = start(NEW);
  const first = producer.send(KEYLESS[0]!);
  if (isLookedUp) await first;
  const sends = [{ value: 1, partition: 0.5 }, ...KEYLESS.slice(2)].map((record) => outcomeOf(producer.send(record)));
  expect(new Set(await Promise.all(sends))).toEqual(new Set(['PARTITION_NOT_FOUND none']));
  expect(await outcomeOf(producer.close())).toBe('PARTITION_NOT_FOUND none');
  expect(await stored()).toEqual([0]);
  expect(await load(KEYLESS)).toBe('ok');
  expect(await stored()).toEqual(NUMBERS);
});

test('an import through writable ends at a record that is too large, and its corrected replay is whole', async () => {
  const { load, start, stored } = await setUp(2);
  const producer = start(NEW);
  const input = KEYED.with(30, { ...KEYED[30]!, headers: { note: 'x'.repeat(2 ** 21) } });
  expect(await outcomeOf((Readable.toWeb(Readable.from(input)) as ReadableStream).pipeTo(producer.writable))).toBe(
    'TOO_LARGE none',
  );
  await outcomeOf(producer.close());
  expect(await stored()).toEqual(NUMBERS.slice(0, 30));
  expect(await load(KEYED)).toBe('ok');
  expect(await stored()).toEqual(NUMBERS);
});

test('a batch that fails during a replay ends it, and the next replay stores each record once', async () => {
  const { load, start, stored } = await setUp(1);
  await load(KEYLESS.slice(0, 30), NEW);
  vi.spyOn(Connection.prototype, 'append').mockImplementationOnce((_message, _batch, { onNack }) => {
    queueMicrotask(() => onNack(new LogError('FORBIDDEN', 'The permission is missing.', { outcome: 'none' })));
  });
  const producer = start({ maxBatchRecords: 5, maxInFlight: 1 });
  for (const record of KEYLESS) producer.enqueue(record);
  expect(await outcomeOf(producer.flush())).toBe('FORBIDDEN none');
  expect(() => producer.resume()).toThrow('replay the input with a new producer');
  expect(await load(KEYLESS)).toBe('ok');
  expect(await stored()).toEqual(NUMBERS);
});

test('a first batch that is acknowledged as the duplicate of its own attempt is no replay', async () => {
  const { start } = await setUp(1);
  const { append } = Connection.prototype;
  vi.spyOn(Connection.prototype, 'append').mockImplementationOnce(function (
    this: Connection,
    message,
    batch,
    { onNack },
  ) {
    append.call(this, message, batch, { onAck: () => onNack(new LogError('TIMEOUT')), onNack });
  });
  expect(await start(NEW).send({ value: 0 })).toMatchObject({ duplicate: true });
});

test('keyless records wait for their partition while it has no leader, and those of the others do not', async () => {
  const { world, cluster, client, topic } = await scene({ partitions: 2 });
  const producer = client.topic('orders', json<number>()).producer(NAMED);
  cluster.incoming = (session, { message }) => {
    if (message.kind !== 'append' || message.partition === 0) return false;
    session.nack(message.requestId, 'NO_LEADER', 'none');
    return true;
  };
  for (const record of KEYLESS) producer.enqueue(record);
  await world.advance(5_000);
  expect(topic.partitions.map(({ tail }) => tail)).toEqual([30, 0]);
  cluster.incoming = () => false;
  await world.run(producer.close());
  expect(topic.partitions.map(({ tail }) => tail)).toEqual([30, 30]);
});

test('a replay is refused if records were stored after one that failed unsent', async () => {
  const { world, cluster, client } = await scene({ requestTimeoutMs: 2_000 });
  const topic = client.topic('orders', json<number>());
  const producer = topic.producer({ ...NAMED, ...NEW });
  await world.run(producer.send({ value: 0 }));
  for (const node of cluster.nodes) node.kill();
  await world.advance(100);
  expect(await world.run(outcomeOf(producer.send({ value: 1 })))).toMatch(/ none$/);
  for (const node of cluster.nodes) node.state = 'up';
  await world.advance(10_000);
  producer.resume();
  await world.run(producer.send({ value: 2 }));
  expect(await world.run(outcomeOf(topic.producer(NAMED).send({ value: 0 })))).toMatch(/^PRODUCER_FENCED/);
});

test.each(KINDS)('a replay of %s records across a growth stores nothing, and a higher epoch works', async (kind) => {
  const { load, start, grow, stored } = await setUp(2);
  await load(INPUTS[kind].slice(0, 30));
  await grow(4);
  expect(await load(INPUTS[kind])).toBe(REFUSED);
  expect(await stored()).toEqual(NUMBERS.slice(0, 30));
  const producer = start();
  await expect(producer.send(INPUTS[kind][0]!)).rejects.toThrow(/Partitions were added.*Use a higher epoch/);
  expect(() => producer.resume()).toThrow(/Partitions were added/);
  expect(await load(INPUTS[kind].slice(30), { epoch: 1_007 })).toBe('ok');
  expect(await stored()).toEqual(NUMBERS);
});

test.each([0, 1])('a replay is refused if all its records belong to partition %i afterward', async (partition) => {
  const { load, grow } = await setUp(1);
  const input = KEYED.filter(({ key }) => partitionOfKey(Buffer.from(key!), 2) === partition);
  await load(input);
  await grow(2);
  expect(await load(input)).toBe(REFUSED);
});

test('a replay across a growth stores nothing, although a failed batch has raised the epoch', async () => {
  const { load, start, grow, stored } = await setUp(1);
  const first = start(NEW);
  await Promise.all(KEYLESS.slice(0, 29).map((record) => first.send(record)));
  vi.spyOn(Connection.prototype, 'append').mockImplementationOnce((_message, _batch, { onNack }) => {
    queueMicrotask(() => onNack(new LogError('FORBIDDEN', 'The permission is missing.', { outcome: 'none' })));
  });
  expect(await outcomeOf(first.send(KEYLESS[29]!))).toBe('FORBIDDEN none');
  first.resume();
  await first.send(KEYLESS[29]!);
  await grow(2);
  expect(await load(KEYLESS)).toBe(REFUSED);
  expect(await stored()).toEqual(NUMBERS.slice(0, 30));
});

test('a replay whose check has failed cannot be resumed, and the next one is right', async () => {
  const { load, start, grow, stored } = await setUp(1);
  await grow(2);
  await load(KEYLESS.slice(0, 30));
  vi.spyOn(Topics.prototype, 'checkReplay').mockRejectedValueOnce(new LogError('FORBIDDEN'));
  const producer = start();
  for (const record of KEYLESS.slice(0, 10)) producer.enqueue(record);
  expect(await outcomeOf(producer.flush())).toBe('FORBIDDEN none');
  expect(() => producer.resume()).toThrow('replay the input with a new producer');
  expect(await load(KEYLESS)).toBe('ok');
  expect(await stored()).toEqual(NUMBERS);
});

test('a replay is refused although setPartitions() has fenced no partition', async () => {
  const { load, grow } = await setUp(2);
  await load(KEYED.slice(0, 30));
  vi.spyOn(Topics.prototype, 'fenceCount').mockRejectedValueOnce(new LogError('NO_LEADER'));
  await grow(4);
  expect(await load(KEYED)).toBe(REFUSED);
});

test('a producer continues through a growth, and only its replay is refused, also after a restart', async () => {
  const { broker, admin, load, start, grow, stored } = await setUp(2);
  const producer = start();
  for (const record of KEYLESS) {
    if (record.value === 20) await grow(4);
    await producer.send(record);
  }
  for (const partition of [0, 1]) await admin.run('takeSnapshot', { topic: 'orders', partition });
  await broker.kill('n1');
  await broker.restart();
  expect(await load(KEYLESS)).toBe(REFUSED);
  expect(await stored()).toEqual(NUMBERS);
});

test.each([
  [10, REFUSED, 30],
  [30, 'ok', 60],
])('a growth after %i of 30 replayed records ends with %s', async (replayed, outcome, storedCount) => {
  const { broker, load, stored } = await setUp(2);
  await load(KEYLESS.slice(0, 30));
  const client = broker.client();
  const orders = client.topic('orders', json<number>());
  const producer = orders.producer(NAMED);
  await Promise.all(KEYLESS.slice(0, replayed).map((record) => producer.send(record)));
  await client.admin.setPartitions('orders', 4);
  // This lookup tells the producer of the added partitions.
  await orders.tail(0);
  for (const record of KEYLESS.slice(replayed)) producer.enqueue(record);
  expect(await outcomeOf(producer.close())).toBe(outcome);
  expect(await stored()).toEqual(NUMBERS.slice(0, storedCount));
});

test('a replay that its first run overtakes after a growth is refused', async () => {
  const { start, grow, stored } = await setUp(1);
  const [first, replay] = [start(), start()];
  for (const record of KEYLESS.slice(0, 20)) await first.send(record);
  await replay.send(KEYLESS[0]!);
  await grow(2);
  for (const record of KEYLESS.slice(20, 40)) await first.send(record);
  for (const record of KEYLESS.slice(1, 20)) expect(await replay.send(record)).toMatchObject({ duplicate: true });
  // By its old count, the replay would take the records that follow the growth for its own.
  expect(await outcomeOf(replay.send(KEYLESS[20]!))).toBe('PRODUCER_FENCED unknown');
  expect(await stored()).toEqual(NUMBERS.slice(0, 40));
});

test.each(KINDS)('%s records that a growth returns before the first ack can be replayed', async (kind) => {
  const { load, grow, stored } = await setUp(2);
  beforeNextAppend(() => grow(3));
  expect(await load(INPUTS[kind].slice(0, 31), { maxBatchRecords: 4 })).toBe('ok');
  expect(await load(INPUTS[kind])).toBe('ok');
  expect(await stored()).toEqual(NUMBERS);
});

test('a replay with explicit partitions is right across a growth', async () => {
  const { load, grow, stored } = await setUp(2);
  const input = NUMBERS.map((value) => ({ value, partition: value % 2 }));
  await load(input.slice(0, 30), { maxBatchRecords: 1 });
  await grow(4);
  expect(await load(input)).toBe('ok');
  expect(await stored()).toEqual(NUMBERS);
});

test('a replay of a run that began after the growth is right, beside a producer that preceded it', async () => {
  const { load, grow, stored } = await setUp(2);
  await load([{ value: -1 }, { value: -2 }], { id: 'other' });
  await grow(4);
  await load(KEYLESS.slice(0, 30));
  expect(await load(KEYLESS)).toBe('ok');
  expect(await stored()).toEqual(NUMBERS);
});

test('a producer stops if an earlier partition cannot answer, and continues after resume()', async () => {
  const { broker, start, grow } = await setUp(1, 3);
  await grow(2);
  const key = KEYED.find((record) => partitionOfKey(Buffer.from(record.key!), 2) === 1)!.key!;
  await broker.kill('leader', 'orders');
  const producer = start(NEW);
  expect(await outcomeOf(producer.send({ key, value: 0 }))).toMatch(/ none$/);
  expect(() => producer.enqueue({ key, value: 1 })).toThrow('call resume()');
  await broker.restart();
  producer.resume();
  expect(await producer.send({ key, value: 0 })).toMatchObject({ partition: 1, offset: 0 });
});

test.each([
  [true, 0],
  [false, 1],
])('in a topic that has never grown, a producer with replay: %s asks %i times', async (replay, count) => {
  const { load } = await setUp(2);
  const run = vi.spyOn(Requests.prototype, 'run');
  expect(await load(KEYLESS, { replay, maxBatchRecords: 1 })).toBe('ok');
  expect(run.mock.calls.filter(([name]) => name === 'checkReplay')).toHaveLength(count);
});

test.each([
  [{ producerId: 'import' }, 'producerId must be'],
  [{ epochs: [2 ** 32] }, 'epochs must have'],
  [{ sequences: [0, 0] }, 'epochs must have'],
])('checkReplay refuses %o', async (change, message) => {
  const { admin } = await setUp(1);
  const fields = { topic: 'orders', producerId: 'ab'.repeat(16), epochs: [0], sequences: [0], ...change };
  await expect(admin.run('checkReplay', fields)).rejects.toThrow(message);
});
