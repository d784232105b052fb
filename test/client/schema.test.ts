/** Values checked by a schema, on a real broker in memory. */
import { afterAll, beforeAll, describe, expect, expectTypeOf, test } from 'vitest';
import { z } from 'zod';
import { type Client, json, SchemaError, type StandardSchema, type Topic, utf8 } from '../../src/client/index.ts';
import { type TestBroker, testBroker } from '../../src/testing/index.ts';
import { eventually } from '../support/eventually.ts';

const order = z.object({ id: z.number(), at: z.string().transform((text) => new Date(text)) });
interface Given {
  readonly id: number;
  readonly at: string;
}
interface Order {
  readonly id: number;
  readonly at: Date;
}

/** The same schema from a library that looks something up. */
const slow: StandardSchema<Given, Order> = {
  '~standard': {
    version: 1,
    vendor: 'test',
    validate: async (value) => {
      const { id = 0 } = (value ?? {}) as Partial<Given>;
      // Later values are checked sooner.
      for (let turns = 10 - id; turns > 0; turns -= 1) await new Promise((resolve) => setImmediate(resolve));
      return await order['~standard'].validate(value);
    },
  },
};

const AT = '2026-01-02T03:04:05.000Z';
const WRONG = { id: 7, at: 5 } as unknown as Given;
const misfit = expect.stringMatching(/the value does not fit its schema: at: .*string/);

let broker: TestBroker;
let client: Client;
let topics = 0;

beforeAll(async () => {
  broker = await testBroker();
  client = broker.client();
});
afterAll(() => broker.stop());

test('the types of a topic follow from its schema', () => {
  const orders = client.topic('orders', json(order));
  expectTypeOf(orders.append).parameter(0).toHaveProperty('value').toEqualTypeOf<{ id: number; at: string }>();
  expectTypeOf<Awaited<ReturnType<typeof orders.read>>['records'][0]['value']>().toEqualTypeOf<{
    id: number;
    at: Date;
  }>();
  expectTypeOf(client.topic('orders', json<Given>())).toEqualTypeOf<Topic<Given, string>>();
});

test.each([undefined, null, {}, { '~standard': { version: 2 } }])('%j is no schema', (schema) => {
  expect(() => json(schema as never)).toThrow(expect.objectContaining({ code: 'INVALID' }));
});

test('a schema can be a function', () => {
  const schema = Object.assign(() => undefined, { '~standard': order['~standard'] });
  expect(json(schema).contentType).toBe('application/json');
});

describe.each([
  ['at once', order as StandardSchema<Given, Order>],
  ['that takes time', slow],
])('a schema %s', (_, schema) => {
  const open = async (streams = false): Promise<Topic<Order, string, Given>> => {
    topics += 1;
    await client.admin.createTopic({ name: `t${topics}`, streams });
    return client.topic(`t${topics}`, json(schema));
  };
  const stored = async ({ name }: Topic<Order, string, Given>): Promise<readonly string[]> =>
    (await client.topic(name, utf8).read()).records.map(({ value }) => value);

  test('lets through what fits, as it was given, and gives readers what it makes of it', async () => {
    const orders = await open();
    await orders.append({ value: { id: 1, at: AT } });
    expect(await stored(orders)).toEqual([`{"id":1,"at":"${AT}"}`]);
    const whole = [{ id: 1, at: new Date(AT) }];
    expect((await orders.read()).records.map(({ value }) => value)).toEqual(whole);
    for await (const { value } of orders.subscribe({ from: 'earliest', to: 'tail' })) expect([value]).toEqual(whole);
    for await (const { records } of orders.subscribe({ from: 'earliest', to: 'tail' }).batches()) {
      expect(records.map(({ value }) => value)).toEqual(whole);
    }
  });

  test('refuses what does not fit, and the other records of a producer keep their order', async () => {
    const orders = await open();
    const refusal = { code: 'INVALID', outcome: 'none', message: misfit, cause: expect.any(SchemaError) };
    await expect(orders.append({ value: WRONG })).rejects.toMatchObject(refusal);
    const producer = orders.producer();
    const sent = [0, 1, 7, 2, 3].map((id) => producer.send({ value: id === 7 ? WRONG : { id, at: AT } }));
    const results = await Promise.allSettled(sent);
    expect(results.map(({ status }) => status)).toEqual([
      'fulfilled',
      'fulfilled',
      'rejected',
      'fulfilled',
      'fulfilled',
    ]);
    expect(results[2]).toMatchObject({ reason: refusal });
    await producer.close();
    expect((await stored(orders)).map((text) => JSON.parse(text).id)).toEqual([0, 1, 2, 3]);
  });

  test('names the record that does not fit, and the position stays before it', async () => {
    const orders = await open();
    for (const id of [0, 1]) await orders.append({ value: { id, at: AT } });
    await client.topic(orders.name, json<Given>()).append({ value: WRONG });
    await orders.append({ value: { id: 3, at: AT } });
    const details = { topic: orders.name, partition: 0, offset: 2 };
    const failure = { code: 'INVALID', message: misfit, details, cause: expect.any(SchemaError) };
    await expect(orders.read()).rejects.toMatchObject(failure);
    const records = orders.subscribe({ from: 'earliest', to: 'tail' });
    const ids: number[] = [];
    const loop = async (): Promise<void> => {
      for await (const { value } of records) ids.push(value.id);
    };
    await expect(loop()).rejects.toMatchObject(failure);
    expect([ids, records.position.get(0)]).toEqual([[0, 1], 2]);
  });

  test('gives concurrent calls of one iteration different records', async () => {
    const orders = await open();
    for (const id of [0, 1, 2]) await orders.append({ value: { id, at: AT } });
    const records = orders.subscribe({ from: 'earliest', to: 'tail' })[Symbol.asyncIterator]();
    const results = await Promise.all([records.next(), records.next(), records.next(), records.next()]);
    expect(results.map(({ value }) => value?.value.id)).toEqual([0, 1, 2, undefined]);
  });

  test('makes jobs that do not fit dead letters with the reason, empty ones too', { tags: 'slow' }, async () => {
    const orders = await open();
    const { name } = orders;
    await client.admin.ensureQueue({ topic: name, name: 'q' });
    for (const value of ['{"id":7,"at":5}', '', `{"id":1,"at":"${AT}"}`])
      await client.topic(name, utf8).append({ value });
    const handled: Order[] = [];
    const worker = orders.queue('q').work(({ value }) => void handled.push(value));
    const letters: string[] = [];
    for await (const { headers } of client.topic(`${name}.dead`).subscribe({ from: 'earliest' })) {
      const dead = headers.find(({ key }) => key === 'logdrive-dead');
      letters.push(JSON.parse(new TextDecoder().decode(dead?.value)).reason);
      if (letters.length === 2) break;
    }
    await worker.drain();
    expect(letters).toEqual([misfit, expect.stringContaining('does not fit its schema')]);
    expect(handled).toEqual([{ id: 1, at: new Date(AT) }]);
  });

  test('checks the values of streams, also those of a writer', async () => {
    const orders = await open(true);
    const stream = orders.stream('s');
    await stream.append({ id: 0, at: AT });
    await expect(stream.append(WRONG)).rejects.toMatchObject({ code: 'INVALID', message: misfit });
    const writer = stream.writer();
    writer.write({ id: 1, at: AT });
    await writer.flush();
    const write = async (): Promise<void> => {
      writer.write(WRONG);
      await writer.flush();
    };
    await expect(write()).rejects.toMatchObject({ code: 'INVALID', message: misfit });
    const { state } = await stream.fold((sum, { at }) => sum + at.getTime(), 0);
    expect(state).toBe(2 * Date.parse(AT));
  });
});

test('a worker keeps the jobs that its schema still checks, and takes no others for their places', {
  tags: 'slow',
}, async () => {
  await client.admin.createTopic({ name: 'slow' });
  await client.admin.ensureQueue({ topic: 'slow', name: 'q' });
  await client.topic('slow', json<number>()).appendBatch(Array.from({ length: 8 }, (_, value) => ({ value })));
  const checked: unknown[] = [];
  const lookup: StandardSchema<number> = {
    '~standard': {
      version: 1,
      vendor: 'test',
      validate: async (value) => {
        checked.push(value);
        // Longer than a job may wait for its handler.
        await new Promise((resolve) => setTimeout(resolve, 100));
        return { value: value as number };
      },
    },
  };
  const handled: number[] = [];
  const worker = client
    .topic('slow', json(lookup))
    .queue('q')
    .work(({ value }) => void handled.push(value), { concurrency: 2 });
  await eventually(() => handled.length === 8, { what: 'all jobs' });
  await worker.drain();
  expect(checked).toHaveLength(8);
});

test('a deleted key of a compacted topic stays undefined', async () => {
  await client.admin.createTopic({ name: 'latest', compaction: {} });
  await client.topic('latest', utf8).append({ key: 'a', value: '', isNull: true });
  const { records } = await client.topic('latest', json(order)).read();
  expect(records.map(({ value }) => value)).toEqual([undefined]);
});

describe('a value that JSON changes', () => {
  const dated = z.object({ at: z.date() });
  const misfit = 'Make the schema accept the JSON form';
  const slowly = (schema: StandardSchema): StandardSchema => ({
    '~standard': { version: 1, vendor: 'test', validate: async (value) => await schema['~standard'].validate(value) },
  });

  test.each([
    ['a Date', dated, { at: new Date(0) }, misfit],
    ['a Date, with an asynchronous schema', slowly(dated), { at: new Date(0) }, misfit],
    ['a Set', z.set(z.number()), new Set([1]), 'value is an instance of Set, which JSON cannot represent'],
    ['undefined in an array', z.array(z.number().optional()), [undefined], misfit],
    ['NaN', z.nan(), Number.NaN, 'value is NaN, which JSON cannot represent'],
  ])('is refused if readers would reject it: %s', async (_, schema, value, says) => {
    topics += 1;
    const { name } = await client.admin.createTopic({ name: `changed-${topics}`, streams: true });
    const topic = client.topic(name, json(schema as StandardSchema));
    const refusal = { code: 'INVALID', message: expect.stringContaining(says) };
    await expect(topic.append({ key: 'k', value })).rejects.toMatchObject(refusal);
    await expect(topic.stream('k').append(value)).rejects.toMatchObject(refusal);
    expect((await topic.tail()).offset).toBe(0);
  });

  test('is appended if the schema accepts its JSON', async () => {
    await client.admin.createTopic({ name: 'coerced' });
    const topic = client.topic('coerced', json(z.object({ at: z.coerce.date() })));
    await topic.append({ value: { at: new Date(5) } });
    expect((await topic.read()).records[0]!.value).toEqual({ at: new Date(5) });
  });

  test('is left to a derived codec that stores it in another way', () => {
    const derived = { ...json(dated), encodeValue: () => new Uint8Array(1) };
    expect(() => derived.checkValue!({ at: new Date(0) })).not.toThrow();
  });
});
