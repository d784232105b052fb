/** appendBatch() with `ifVersions`, and the other changes that take a version. */
// @module-tag slow
import { afterAll, beforeAll, expect, test } from 'vitest';
import { type BatchAppendOptions, type Client, utf8 } from '../../../src/client/index.ts';
import { type TestBroker, testBroker } from '../../../src/testing/index.ts';

let broker: TestBroker;
let client: Client;

beforeAll(async () => {
  broker = await testBroker({ nodes: 3 });
  client = broker.client();
  await client.admin.createTopic({ name: 'shows', streams: true });
  await client.admin.createTopic({ name: 'spread', streams: true, partitions: 2 });
  await client.admin.createTopic({ name: 'plain' });
});
afterAll(() => broker.stop());

function append(keys: readonly string[], ifVersions: unknown, topic = 'shows', by = client) {
  const records = keys.map((key) => ({ key, value: 'x' }));
  return by.topic(topic, utf8).appendBatch(records, { ifVersions } as BatchAppendOptions);
}

const tailOf = async (): Promise<number> => (await client.topic('shows').tail()).offset;

test('a batch is appended only if each named stream has its version', async () => {
  const { offset, etags } = await append(['a', 'a', 'b', 'c'], { b: 'new', a: 'new' });
  const { a, b } = etags!;
  expect(Object.values(etags!).map((etag) => Number(etag.split('-')[1]) - offset!)).toEqual([1, 2, 3]);
  await expect(append(['c', 'a', 'b', 'b'], { a, b: a })).rejects.toMatchObject({
    code: 'VERSION_CONFLICT',
    outcome: 'none',
    message: `Stream "b" has version ${offset! + 2}.`,
    details: { version: offset! + 2, etag: b, records: '2' },
  });
  await expect(append(['a', 'd'], { a, d: a })).rejects.toMatchObject({ details: { etag: 'new', records: '1' } });
  expect(await tailOf()).toBe(offset! + 4);
  await append(['c', 'a', 'b'], { a, b });
});

test('of concurrent calls that share a stream, one succeeds, and plain appends beside them are unaffected', async () => {
  const calls = ['x1', 'x2', 'x3', 'x4'].map((own) => append([own, 'shared'], { [own]: 'new', shared: 'new' }));
  const before = await tailOf();
  const plain = client.topic('shows', utf8).append({ value: 'without a key' });
  const outcomes = await Promise.allSettled([plain, ...calls]);
  expect(outcomes.filter(({ status }) => status === 'fulfilled')).toHaveLength(2);
  expect(outcomes[0]!.status).toBe('fulfilled');
  expect((await client.topic('shows').stream('shared').info()).records).toBe(1);
  expect(await tailOf()).toBeLessThanOrEqual(before + 3);
});

test.for([
  undefined,
  null,
  {},
  new Map([['p', 'new']]),
  ['new'],
  { other: 'new' },
  { p: undefined },
  { p: -1 },
  { p: 1.5 },
  { p: '3' },
])('ifVersions %o is refused', async (ifVersions) => {
  const before = await tailOf();
  await expect(append(['p', 'q'], ifVersions)).rejects.toMatchObject({ code: 'INVALID', outcome: 'none' });
  expect(await tailOf()).toBe(before);
});

test('several streams need a topic with streams and one partition', async () => {
  for (const other of ['b', 'c', 'd', 'e']) {
    await expect(append(['a', other], { a: 'new' }, 'spread')).rejects.toThrow('only in a topic with one partition');
  }
  await append(['a', 'a'], { a: 'new' }, 'spread');
  await expect(append(['a', 'b'], { a: 'new' }, 'plain')).rejects.toThrow('has no streams');
  await expect(append(['a', ''], { a: 'new' })).rejects.toThrow('each key must name a stream');
  const single = client.topic('shows', utf8).append({ key: 'a', value: '' }, { ifVersions: { a: 0 } } as never);
  await expect(single).rejects.toMatchObject({ code: 'INVALID' });
});

test.for(['close', 'trim', 'delete'] as const)('%s() honors ifVersion', async (call) => {
  const stream = client.topic('shows', utf8).stream(call);
  const { etag: stale } = await stream.append('a');
  const { etag: current, offset } = await stream.append('b');
  const change = (options: object) => (call === 'trim' ? stream.trim(offset!, options) : stream[call](options));
  for (const ifVersion of [stale, 'new']) {
    await expect(change({ ifVersion })).rejects.toMatchObject({ code: 'VERSION_CONFLICT', details: { etag: current } });
  }
  for (const options of [{ ifVersion: -1 }, { version: current }]) {
    await expect(change(options)).rejects.toMatchObject({ code: 'INVALID' });
  }
  expect(await stream.info()).toMatchObject({ records: 2, isClosed: false });
  await change({ ifVersion: current });
  expect(await stream.info()).not.toMatchObject({ records: 2, isClosed: false });
});

test("a writer's close() refuses a condition", async () => {
  const writer = client.topic('shows', utf8).stream('written').writer();
  await expect(Reflect.apply(writer.close, writer, [{ ifVersion: 1 }])).rejects.toMatchObject({ code: 'INVALID' });
});

test('the caller needs the permission on each stream', async () => {
  await using own = await testBroker();
  const { admin } = own.client();
  await admin.createTopic({ name: 'shows', streams: true });
  await admin.setUser({ name: 'root', admin: true });
  await admin.setUser({ name: 'ann', append: ['shows/ann-*'] });
  const ann = own.client({ auth: { token: (await admin.createToken('ann')).token } });
  await expect(append(['ann-1', 'bob'], { 'ann-1': 'new' }, 'shows', ann)).rejects.toMatchObject({ code: 'FORBIDDEN' });
  await append(['ann-1', 'ann-2'], { 'ann-1': 'new', 'ann-2': 'new' }, 'shows', ann);
});
