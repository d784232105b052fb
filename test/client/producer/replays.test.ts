/** A producer with an id dies, and another process sends the same input in the same epoch. */
// @module-tag slow
import { expect, onTestFinished, test, vi } from 'vitest';
import { Topics } from '../../../src/broker/topics.ts';
import { Connection } from '../../../src/client/connection/connection.ts';
import { Requests } from '../../../src/client/connection/requests.ts';
import { json, LogError, type NewRecord, type ProducerOptions } from '../../../src/client/index.ts';
import { partitionOfKey } from '../../../src/protocol/index.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { outcomeOf, scene } from '../support/setup.ts';

type Input = readonly NewRecord<number, string>[];

const NAMED = { id: 'import', epoch: 7 };
const NUMBERS = Array.from({ length: 60 }, (_, at) => at);
const KEYLESS: Input = NUMBERS.map((value) => ({ value }));
const KEYED: Input = NUMBERS.map((value) => ({ key: `customer ${value}`, value }));
const INPUTS = { keyless: KEYLESS, keyed: KEYED };
const KINDS = ['keyless', 'keyed'] as const;
const REFUSED = 'PRODUCER_FENCED none';

async function setUp(partitions: number, nodes: 1 | 3 = 1) {
  const broker = await testBroker({ nodes });
  const stderr = vi.spyOn(process.stderr, 'write').mockReturnValue(true);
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
    warnings: (): string[] => stderr.mock.calls.map(([line]) => String(line)).filter((line) => line.includes('epoch')),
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

test.each(KINDS)('a replay of %s records in other batches stores each once, and warns once', async (kind) => {
  const { load, stored, warnings } = await setUp(4);
  await load(INPUTS[kind].slice(0, 37), { maxBatchRecords: 5 });
  expect(warnings()).toEqual([]);
  expect(await load(INPUTS[kind], { maxBatchRecords: 3 })).toBe('ok');
  expect(await stored()).toEqual(NUMBERS);
  expect(warnings()).toEqual([expect.stringMatching(/producer "import" with epoch 7.*use a higher epoch/)]);
});

test('a record that is refused before or after the lookup does not move the later ones', async () => {
  const { start, stored } = await setUp(4);
  for (const isLookedUp of [false, true]) {
    const producer = start();
    const first = producer.send(KEYLESS[0]!);
    if (isLookedUp) await first;
    const refused = outcomeOf(producer.send({ value: -1, partition: 0.5 }));
    for (const record of KEYLESS.slice(1, isLookedUp ? undefined : 22)) producer.enqueue(record);
    await producer.close();
    expect(await refused).toBe('PARTITION_NOT_FOUND none');
  }
  expect(await stored()).toEqual(NUMBERS);
});

test('a first batch that is acknowledged as the duplicate of its own attempt causes no warning', async () => {
  const { start, warnings } = await setUp(1);
  const { append } = Connection.prototype;
  vi.spyOn(Connection.prototype, 'append').mockImplementationOnce(function (
    this: Connection,
    message,
    batch,
    { onNack },
  ) {
    append.call(this, message, batch, { onAck: () => onNack(new LogError('TIMEOUT')), onNack });
  });
  expect(await start().send({ value: 0 })).toMatchObject({ duplicate: true });
  expect(warnings()).toEqual([]);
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
  const producer = topic.producer(NAMED);
  await world.run(producer.send({ value: 0 }));
  for (const node of cluster.nodes) node.kill();
  await world.advance(100);
  expect(await world.run(outcomeOf(producer.send({ value: 1 })))).toMatch(/ none$/);
  for (const node of cluster.nodes) node.state = 'up';
  await world.advance(10_000);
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
  const first = start();
  await Promise.all(KEYLESS.slice(0, 29).map((record) => first.send(record)));
  vi.spyOn(Connection.prototype, 'append').mockImplementationOnce((_message, _batch, { onNack }) => {
    queueMicrotask(() => onNack(new LogError('FORBIDDEN', 'The permission is missing.', { outcome: 'none' })));
  });
  expect(await outcomeOf(first.send(KEYLESS[29]!))).toBe('FORBIDDEN none');
  await first.send(KEYLESS[29]!);
  await grow(2);
  expect(await load(KEYLESS)).toBe(REFUSED);
  expect(await stored()).toEqual(NUMBERS.slice(0, 30));
});

test('a replay is right if it resumes with the records that a failed check has dropped', async () => {
  const { load, start, grow, stored } = await setUp(1);
  await grow(2);
  await load(KEYLESS.slice(0, 30));
  vi.spyOn(Topics.prototype, 'checkReplay').mockRejectedValueOnce(new LogError('FORBIDDEN'));
  const producer = start();
  for (const record of KEYLESS.slice(0, 10)) producer.enqueue(record);
  expect(await outcomeOf(producer.flush())).toBe('FORBIDDEN none');
  producer.resume();
  for (const record of KEYLESS) producer.enqueue(record);
  await producer.close();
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
  await orders.tail();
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
  const producer = start();
  expect(await outcomeOf(producer.send({ key, value: 0 }))).toMatch(/ none$/);
  expect(() => producer.enqueue({ key, value: 1 })).toThrow('call resume()');
  await broker.restart();
  producer.resume();
  expect(await producer.send({ key, value: 0 })).toMatchObject({ partition: 1, offset: 0 });
});

test('a producer asks nothing about a topic that has never grown', async () => {
  const { load } = await setUp(2);
  const run = vi.spyOn(Requests.prototype, 'run');
  expect(await load(KEYLESS)).toBe('ok');
  expect(run.mock.calls.map(([name]) => name)).not.toContain('checkReplay');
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
