/** Streams as an application uses them, on nodes within the process. */
// @module-tag slow
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { type Client, json, type LogRecord, utf8 } from '../../../src/index.ts';
import { type TestBroker, testBroker } from '../../../src/testing/index.ts';
import { eventually } from '../../support/eventually.ts';

let broker: TestBroker;
let client: Client;

beforeAll(async () => {
  broker = await testBroker({ nodes: 3 });
  client = broker.client();
  await client.admin.createTopic({ name: 'chats', partitions: 3, streams: true });
});
afterAll(() => broker.stop());

let names = 0;
const chat = () => client.topic('chats', utf8).stream(`chat ${names++}`);

async function valuesOf(records: AsyncIterable<LogRecord<string, string>>, max = Number.POSITIVE_INFINITY) {
  const values: string[] = [];
  for await (const { value } of records) {
    values.push(value);
    if (values.length >= max) break;
  }
  return values;
}

describe('a stream', () => {
  test('is read from its start, behind a record, and on as it grows', async () => {
    const [one, other] = [chat(), chat()];
    const { offset } = await one.append('a');
    await other.append('x');
    await one.appendBatch(['b', 'c']);
    expect(await valuesOf(one.read({ follow: false }))).toEqual(['a', 'b', 'c']);
    expect(await valuesOf(one.read({ after: offset, follow: false }))).toEqual(['b', 'c']);
    const following = valuesOf(one.read({ after: offset }), 4);
    await other.append('y');
    await one.append('d');
    await one.append('e');
    expect(await following).toEqual(['b', 'c', 'd', 'e']);
    expect(await one.info()).toMatchObject({ stream: one.name, records: 5, isClosed: false });
  });

  test('that does not exist is empty, and begins with its first record', async () => {
    const one = chat();
    expect(await valuesOf(one.read({ follow: false }))).toEqual([]);
    await expect(one.info()).rejects.toMatchObject({ code: 'NOT_FOUND' });
    await expect(one.info({ signal: AbortSignal.abort() })).rejects.toMatchObject({ code: 'ABORTED' });
    await expect(one.info({ ifVersion: 0 } as never)).rejects.toMatchObject({ code: 'INVALID' });
    const first = valuesOf(one.read(), 1);
    await one.append('a');
    expect(await first).toEqual(['a']);
  });

  test('ends its readers when it is closed, and refuses more', async () => {
    const one = chat();
    const all = valuesOf(one.read());
    await one.append('a');
    await one.append('b', { close: true });
    expect(await all).toEqual(['a', 'b']);
    await expect(one.append('c')).rejects.toMatchObject({ code: 'CLOSED_STREAM', outcome: 'none' });
    await one.close();
    await one.delete();
    await one.append('new');
    expect(await valuesOf(one.read({ follow: false }))).toEqual(['new']);
  });

  test('that is closed fails no records of others in the same batch', async () => {
    await client.admin.createTopic({ name: 'mixed', streams: true });
    const mixed = client.topic('mixed', utf8);
    for (const name of ['x', 'y']) await mixed.stream(name).append('', { close: true });
    const producer = mixed.producer({ maxBatchRecords: 7 });
    const keys = Array.from({ length: 5 }, () => ['a', 'x', 'b', 'y', 'x', 'a', 'c']).flat();
    const outcomes = await Promise.all(
      keys.map((key, at) =>
        producer.send({ key, value: `${at}` }).then(
          ({ offset }) => offset,
          ({ code }) => code,
        ),
      ),
    );
    let next = 4;
    expect(outcomes).toEqual(keys.map((key) => (key === 'x' || key === 'y' ? 'CLOSED_STREAM' : next++)));
    const sent = keys.flatMap((key, at) => (key === 'a' ? [`${at}`] : []));
    expect(await valuesOf(mixed.stream('a').read({ follow: false }))).toEqual(sent);
    await expect(producer.flush()).rejects.toMatchObject({ code: 'CLOSED_STREAM' });

    for (const key of ['x', 'd']) producer.enqueue({ key, value: key });
    await expect(producer.flush()).rejects.toMatchObject({ code: 'CLOSED_STREAM' });
    expect(await valuesOf(mixed.stream('d').read({ follow: false }))).toEqual(['d']);
    await producer.close();
  });

  test.each(['close', 'delete'] as const)('aborts the work that belongs to it on %s()', async (what) => {
    const one = chat();
    const { closed } = one;
    expect(one.closed).toBe(closed);
    for (const value of ['a', 'b', 'c']) await one.append(value);
    // Its reader is busy with the first record.
    for await (const { value } of one.read()) {
      expect([value, closed.aborted]).toEqual(['a', false]);
      await client.topic('chats', utf8).stream(one.name)[what]();
      await eventually(() => closed.aborted, { what: 'the signal' });
      expect(closed.reason).toMatchObject({ name: 'AbortError' });
      break;
    }
    const late = client.topic('chats', utf8).stream(one.name).closed;
    await eventually(() => late.aborted, { what: 'the signal of a stream that is closed already' });
  });

  test('continues with its work while no node answers, and when the client is closed', async () => {
    const one = chat();
    await one.append('a');
    const other = broker.client();
    const { closed } = other.topic('chats', utf8).stream(one.name);
    const left = other.topic('chats', utf8).stream('never').closed;
    await broker.kill('leader', 'chats');
    await broker.restart();
    await one.append('b');
    expect(closed.aborted).toBe(false);
    await one.close();
    await eventually(() => closed.aborted, { what: 'the signal' });
    await other.close();
    expect(left.aborted).toBe(false);
  });

  test('decides by its version which of two commands counts', async () => {
    const cart = client.topic('chats', json<number>()).stream('cart/1');
    const add = async (value: number): Promise<void> => {
      for (;;) {
        const { state, etag } = await cart.fold((sum, more) => sum + more, 0);
        try {
          await cart.append(state + value - state, { ifVersion: etag });
          return;
        } catch (error) {
          if ((error as { code?: string }).code !== 'VERSION_CONFLICT') throw error;
        }
      }
    };
    await Promise.all(Array.from({ length: 8 }, (_, at) => add(at + 1)));
    expect((await cart.fold((sum, more) => sum + more, 0)).state).toBe(36);
  });

  test('is trimmed: readers begin at what is left, and its version stays', async () => {
    const one = chat();
    const { offset } = await one.appendBatch(['a', 'b', 'c']);
    await one.trim(offset!);
    expect(await valuesOf(one.read({ follow: false }))).toEqual(['c']);
    expect(await valuesOf(one.read(), 1)).toEqual(['c']);
    await expect(valuesOf(one.read({ after: offset! - 2 }))).rejects.toMatchObject({
      code: 'TRIMMED',
      details: { earliest: offset },
    });
    expect(await one.info()).toMatchObject({ version: offset, records: 1, earliest: offset });
    const join = () => one.fold((all, value) => all + value, '', { complete: false });
    expect(await join()).toMatchObject({ state: 'c', version: offset });
    await one.trim(offset! + 1);
    expect(await join()).toMatchObject({ state: '', version: offset });
    await one.append('d', { ifVersion: (await join()).etag });
    expect((await join()).state).toBe('d');
    await expect(one.trim(-1)).rejects.toMatchObject({ code: 'INVALID' });
    await expect(chat().trim(0)).rejects.toMatchObject({ code: 'NOT_FOUND' });
  });

  test('that another program created without a value has a version', async () => {
    const one = chat();
    const created = { key: one.name, value: '', headers: { 'logdrive.stream': 'create' } };
    await client.topic('chats', utf8).append(created);
    const { state, etag } = await one.fold((sum) => sum + 1, 0);
    expect(state).toBe(0);
    await one.append('a', { ifVersion: etag });
    await one.delete();
    expect((await one.fold((sum) => sum + 1, 0)).version).toBe('new');
  });

  test('is read at the same time as hundreds of others', async () => {
    const many = Array.from({ length: 300 }, chat);
    await Promise.all(many.map((one) => one.append(one.name)));
    const impatient = broker.client({ reconnect: false });
    const reads = many.map(({ name }) => valuesOf(impatient.topic('chats', utf8).stream(name).read({ follow: false })));
    expect((await Promise.all(reads)).flat()).toEqual(many.map(({ name }) => name));
    await impatient.close();
  });

  test('takes many small values from a writer', async () => {
    const one = chat();
    const writer = one.writer({ lingerMs: 5 });
    const tokens = Array.from({ length: 3_000 }, (_, at) => `t${at}`);
    for (const token of tokens) writer.write(token);
    await writer.close();
    expect(() => writer.write('late')).toThrow('closed');
    expect(await valuesOf(one.read())).toEqual(tokens);
  });

  test('continues for its reader when the leader dies', async () => {
    const one = chat();
    await one.append('a');
    const seen: string[] = [];
    const done = (async () => {
      for await (const { value } of one.read()) seen.push(value);
    })();
    await eventually(() => seen.length === 1, { what: 'the first record' });
    await broker.kill('leader', 'chats');
    await one.append('b');
    await broker.restart();
    await one.append('c', { close: true });
    await done;
    expect(seen).toEqual(['a', 'b', 'c']);
  });
});

test('consumers of the whole topic see every record, and no markers', async () => {
  await client.admin.createTopic({ name: 'all', streams: true });
  const topic = client.topic('all', utf8);
  await topic.stream('a').append('1');
  await topic.stream('b').append('2', { close: true });
  await topic.append({ key: 'a', value: '3' });
  const records = topic.subscribe({ to: 'tail' });
  const seen: string[] = [];
  for await (const { key, value } of records) seen.push(`${key}${value}`);
  expect(seen).toEqual(['a1', 'b2', 'a3']);
  expect(await valuesOf(topic.stream('a').read({ follow: false }))).toEqual(['1', '3']);
});

test.each([
  ['', 'bytes'],
  ['x'.repeat(513), 'bytes'],
  ['\ud800', 'text'],
])('a name such as %j is refused', (name, why) => {
  expect(() => client.topic('chats').stream(name)).toThrow(why);
});
