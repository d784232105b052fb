/** Null and empty values keep their meaning through every codec and every entrance of the client. */
// @module-tag slow
import { expect, expectTypeOf, onTestFinished, test, vi } from 'vitest';
import { z } from 'zod';
import {
  type Client,
  type Codec,
  json,
  type LogRecord,
  type PreparedRecord,
  type TopicSpec,
  utf8,
} from '../../src/client/index.ts';
import { testBroker } from '../../src/testing/index.ts';
import { logdrive } from '../support/command.ts';
import { listOf } from '../support/copies.ts';
import { eventually } from '../support/eventually.ts';

const KEEPS_EMPTY = { compaction: { keepsEmpty: true } };
/** This schema refuses every value that stands for no bytes. */
const STRICT = json(z.object({ age: z.number() })) as Codec<unknown, string>;

async function clientWith(topics: Readonly<Record<string, Omit<TopicSpec, 'name'>>>): Promise<Client> {
  const broker = await testBroker();
  onTestFinished(() => broker.stop());
  const client = broker.client();
  for (const [name, spec] of Object.entries(topics)) await client.admin.createTopic({ name, ...spec });
  return client;
}

async function rowsOf(client: Client, topic: string, count: number): Promise<readonly string[]> {
  const read = async (): Promise<readonly LogRecord<string, string>[]> =>
    (await client.topic(topic, utf8).read({ from: 'earliest' })).records;
  await eventually(async () => (await read()).length >= count, { what: `${count} records` });
  return (await read()).map(({ key, value, isNull }) => `${key}=${isNull ? 'null' : `'${value}'`}`);
}

test('isNull needs no value that the codec accepts, at any entrance', async () => {
  const client = await clientWith({ table: KEEPS_EMPTY, jobs: {}, chats: { streams: true } });
  const table = client.topic('table', STRICT);
  await using outbox = client.outbox('shop', { check: () => 'commit' });
  await using producer = table.producer();
  const expected: string[] = [];
  for (const record of [
    { value: undefined, isNull: true },
    { value: null, isNull: true },
    { value: '', isNull: true },
    { value: undefined, isNull: false },
  ]) {
    const entrances = {
      append: (key: string) => table.append({ key, ...record }),
      producer: (key: string) => producer.send({ key, ...record }),
      later: (key: string) => table.appendLater({ key, ...record }, { afterMs: 1 }),
      outbox: async (key: string) => (await outbox.prepare({ topic: table, key, ...record })).commit(),
      named: async (key: string) =>
        (await outbox.prepare({ topic: 'table', key, ...(record as never as { value: '' }) })).commit(),
    };
    for (const [name, enter] of Object.entries(entrances)) {
      const key = `${name} ${expected.length}`;
      await enter(key);
      expected.push(`${key}=${record.isNull ? 'null' : "''"}`);
    }
  }
  expect((await rowsOf(client, 'table', expected.length)).toSorted()).toEqual(expected.toSorted());

  // Concurrent calls are merged into one batch.
  const job = { value: undefined, isNull: true, key: 'k', afterMs: 5 };
  await Promise.all([1, 2, 3].map(() => client.topic('jobs', STRICT).enqueue(job)));
  expect(await rowsOf(client, 'jobs', 3)).toEqual(['k=null', 'k=null', 'k=null']);
  await Promise.all(
    ['a', 'b', 'c'].map((name) =>
      client.topic('chats', STRICT).enqueue({ value: null, isNull: true, name, key: name }),
    ),
  );
  await client.topic('chats', STRICT).enqueue({ value: null, isNull: true, name: 'e' });
  await client.topic('chats', STRICT).stream('d').append(undefined, { isNull: true });
  expect((await rowsOf(client, 'chats', 5)).toSorted()).toEqual(
    ['a', 'b', 'c', 'd', undefined].map((key) => `${key}=null`),
  );
});

test('a value beside isNull is stored, and an undefined value without isNull is refused', async () => {
  const warn = vi.spyOn(process.stderr, 'write').mockReturnValue(true);
  onTestFinished(() => warn.mockRestore());
  const client = await clientWith({ table: KEEPS_EMPTY });
  const table = client.topic('table', json());
  await table.appendBatch([0, 1].map((value) => ({ key: 'a', value, isNull: true })));
  await table.append({ key: 'b', value: null, isNull: false });
  await expect(table.append({ key: 'c', value: undefined })).rejects.toMatchObject({ code: 'INVALID' });
  expect(await rowsOf(client, 'table', 3)).toEqual(["a='0'", "a='1'", "b='null'"]);
  expect(warn.mock.calls).toEqual([[expect.stringContaining('has isNull: true, but also a value')]]);
});

test.for([
  ['is compacted', { compaction: {} }, false, 'null'],
  ['was compacted later', {}, true, "''"],
  ['is not compacted', {}, false, "''"],
] as const)(
  'a batch forwards the records of a topic that %s as it has read them',
  async ([, spec, isChanged, blank]) => {
    const client = await clientWith({ source: { ...spec, partitions: 2 }, copy: KEEPS_EMPTY });
    const records = [
      { key: 'ann', value: '1' },
      { key: 'ann', value: '', isNull: true },
      { key: 'bob', value: '' },
    ];
    await client.topic('source', utf8).appendBatch(records.map((record) => ({ ...record, partition: 1 })));
    if (isChanged) await client.admin.setCompaction('source', {});
    const topic = client.topic('copy', json());
    const subscription = client.topic('source', json()).subscribe({ group: 'copier' });
    const running = subscription.run(
      ({ records, append }) => {
        for (const record of records) append({ ...record, topic });
      },
      { exactlyOnce: true },
    );
    expect(await rowsOf(client, 'copy', 3)).toEqual(["ann='1'", 'ann=null', `bob=${blank}`]);
    await Promise.all([subscription.drain(), running]);
  },
);

test('a tombstone keeps its mark after the client has dropped the metadata of its topic', async () => {
  await using broker = await testBroker();
  const [reader, table] = [broker.client(), broker.client().topic('table', utf8)];
  await reader.admin.createTopic({ name: 'table', compaction: {} });
  await table.append({ key: 'ann', value: '1' });
  await using subscription = reader.topic('table', json()).subscribe({ from: 'earliest' });
  const records = subscription[Symbol.asyncIterator]();
  await records.next();
  await reader.admin.setCompaction('table', { tombstoneRetentionMs: 60_000 });
  await table.append({ key: 'ann', value: '' });
  expect((await records.next()).value).toMatchObject({ value: undefined, isNull: true });
});

test('a codec that writes undefined as no bytes still copies deletions from an uncompacted topic', async () => {
  const client = await clientWith({ changes: {}, table: { compaction: {} } });
  const plain = json();
  const codec = { ...plain, encodeValue: (value: unknown) => (value ? plain.encodeValue(value) : new Uint8Array()) };
  await client.topic('changes', codec).append({ key: 'ann', value: undefined });
  const [{ key, value, isNull }] = (await client.topic('changes', codec).read()).records as [
    LogRecord<unknown, string>,
  ];
  await client.topic('table', codec).append({ key, value, isNull });
  expect((await client.topic('table', json()).read()).records).toMatchObject([{ key: 'ann', isNull: true }]);
});

test('the copy of an unmarked empty value still deletes its key, with a warning if the target could keep it', async () => {
  const warn = vi.spyOn(process.stderr, 'write').mockReturnValue(true);
  onTestFinished(() => warn.mockRestore());
  const client = await clientWith({ changes: {}, old: { compaction: {} }, fields: KEEPS_EMPTY, whole: KEEPS_EMPTY });
  await client.topic('changes', utf8).append({ key: 'ann', value: '' });
  const [record] = (await client.topic('changes', utf8).read()).records as [LogRecord<string, string>];
  const { key, value, isNull } = record;
  await client.topic('fields', utf8).append({ key, value });
  await client.topic('old', utf8).append({ key, value, isNull });
  expect(warn.mock.calls).toEqual([]);
  await client.topic('fields', utf8).append({ key, value, isNull });
  await client.topic('whole', utf8).append({ ...record, partition: undefined });
  expect(await rowsOf(client, 'whole', 1)).toEqual(['ann=null']);
  expect(warn.mock.calls).toEqual(Array(2).fill([expect.stringContaining('pass isNull ?? false')]));
});

test('json() marks an unmarked empty value only for copies that keep its undefined value', async () => {
  const warn = vi.spyOn(process.stderr, 'write').mockReturnValue(true);
  onTestFinished(() => warn.mockRestore());
  const client = await clientWith({ changes: {}, old: { compaction: {} }, table: KEEPS_EMPTY });
  await client.topic('changes', utf8).append({ key: 'ann', value: '' });
  const [record] = (await client.topic('changes', json()).read()).records as [LogRecord<unknown, string>];
  const { partition: _, ...copy } = record;
  const { value, isNull } = record;
  const table = client.topic('table', json());
  await table.append({ ...copy, key: 'spread', headers: [] });
  await table.append({ key: 'fields', value, isNull });
  await table.enqueue({ ...copy, key: 'job' });
  const { offset: _offset, appendTime: _time, headers: _headers, ...prepared } = copy;
  await using outbox = client.outbox('shop', { check: () => 'commit' });
  await (await outbox.prepare({ ...prepared, topic: table, key: 'prepared' })).commit();
  await client.topic('table', utf8).append({ ...copy, key: 'kept', value: '', isNull: false });
  expect(warn.mock.calls).toEqual([]);
  await client.topic('table', utf8).append({ ...copy, key: 'deleted', value: '' });
  await client.topic('old', utf8).append({ ...copy, value: '' });
  const kept = ['spread', 'fields', 'job', 'prepared', 'kept'].map((key) => `${key}=''`);
  expect(await rowsOf(client, 'table', 6)).toEqual([...kept, 'deleted=null']);
});

test('a parked empty value of an uncompacted topic keeps its key', async () => {
  const client = await clientWith({ source: {}, parked: KEEPS_EMPTY });
  await client.topic('source', utf8).append({ key: 'ann', value: '' });
  const source = client.topic('source', { ...utf8, decodeValue: (): string => JSON.parse('') });
  await listOf(source.subscribe({ to: 'tail', onUndecodable: { parkIn: 'parked' } }));
  expect(await rowsOf(client, 'parked', 1)).toEqual(["ann=''"]);
});

test('a producer fails only the empty value that its topic cannot keep', async () => {
  const client = await clientWith({ table: { compaction: {} } });
  const producer = client.topic('table', utf8).producer();
  const sent = ['1', '', '3'].map((value) => producer.send({ key: 'k', value, isNull: false }));
  expect((await Promise.allSettled(sent)).map(({ status }) => status)).toEqual(['fulfilled', 'rejected', 'fulfilled']);
  expect(await rowsOf(client, 'table', 2)).toEqual(["k='1'", "k='3'"]);
});

test('produce reports and skips the line of an empty value that its topic cannot keep', async () => {
  await using broker = await testBroker({ listen: true });
  const client = broker.client();
  await client.admin.createTopic({ name: 'table', compaction: {} });
  const stdin = ['1', '', '3'].map((value) => `${JSON.stringify({ key: 'k', value, isNull: false })}\n`).join('');
  const { code, stderr } = await logdrive(['produce', 'table', '--json', '-s', broker.url!], { stdin });
  expect([code, stderr]).toEqual([2, expect.stringMatching(/line 2 .*keepsEmpty.*skipped/)]);
  expect(await rowsOf(client, 'table', 2)).toEqual(["k='1'", "k='3'"]);
});

test('a program can read the headers of a PreparedRecord as text', () => {
  expectTypeOf<PreparedRecord['headers']>().toEqualTypeOf<Readonly<Record<string, string>> | undefined>();
});
