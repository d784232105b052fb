/** Null and empty values keep their meaning through every codec and every entrance of the client. */
// @module-tag slow
import { expect, expectTypeOf, onTestFinished, test } from 'vitest';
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

const KEEPS_EMPTY = { compaction: {} };
const LACKS_EMPTY = { compaction: { keepsEmpty: false } };
const UNMARKED = 'an empty value without isNull';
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

test('a value beside isNull is refused, and so is an undefined value without isNull', async () => {
  const client = await clientWith({ table: KEEPS_EMPTY });
  const table = client.topic('table', json());
  await expect(table.append({ key: 'a', value: 0, isNull: true })).rejects.toThrow('must be empty');
  const headers = [{ key: 'h', value: 'v', isNull: true }];
  await expect(table.append({ key: 'a', value: 0, headers })).rejects.toThrow('must be empty');
  await table.append({ key: 'b', value: null, isNull: false });
  await expect(table.append({ key: 'c', value: undefined })).rejects.toMatchObject({ code: 'INVALID' });
  expect(await rowsOf(client, 'table', 1)).toEqual(["b='null'"]);
});

test.for([
  ['is compacted', KEEPS_EMPTY, false, "''"],
  ['was compacted later', {}, true, "''"],
  ['is not compacted', {}, false, "''"],
] as const)(
  'a batch forwards the records of a topic that %s as it has read them',
  async ([, spec, isChanged, blank]) => {
    const client = await clientWith({ source: { ...spec, partitions: 2 }, copy: KEEPS_EMPTY });
    const records = [
      { key: 'ann', value: '1' },
      { key: 'ann', value: '', isNull: true },
      { key: 'bob', value: '', isNull: 'compaction' in spec ? false : undefined },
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
  await table.append({ key: 'ann', value: '', isNull: true });
  expect((await records.next()).value).toMatchObject({ value: undefined, isNull: true });
});

test('a compacted topic refuses the copy of an unmarked empty value, until the copy marks it', async () => {
  const client = await clientWith({ changes: {}, old: LACKS_EMPTY, table: KEEPS_EMPTY });
  await client.topic('changes', utf8).append({ key: 'ann', value: '' });
  const [record] = (await client.topic('changes', utf8).read()).records as [LogRecord<string, string>];
  for (const name of ['old', 'table']) await expect(client.topic(name, utf8).append(record)).rejects.toThrow(UNMARKED);
  await client.topic('table', utf8).append({ ...record, isNull: record.isNull ?? false });
  expect(await rowsOf(client, 'table', 1)).toEqual(["ann=''"]);
});

test('json() marks an unmarked empty value only for copies that keep its undefined value', async () => {
  const client = await clientWith({ changes: {}, table: KEEPS_EMPTY });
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
  await expect(client.topic('table', utf8).append({ ...copy, value: '' })).rejects.toThrow(UNMARKED);
  const kept = ['spread', 'fields', 'job', 'prepared', 'kept'].map((key) => `${key}=''`);
  expect(await rowsOf(client, 'table', 5)).toEqual(kept);
});

test('a parked empty value of an uncompacted topic keeps its key', async () => {
  const client = await clientWith({ source: {}, parked: KEEPS_EMPTY });
  await client.topic('source', utf8).append({ key: 'ann', value: '' });
  const source = client.topic('source', { ...utf8, decodeValue: (): string => JSON.parse('') });
  await listOf(source.subscribe({ to: 'tail', onUndecodable: { parkIn: 'parked' } }));
  expect(await rowsOf(client, 'parked', 1)).toEqual(["ann=''"]);
});

test('a producer fails only the empty value that its topic cannot keep', async () => {
  const client = await clientWith({ table: LACKS_EMPTY });
  const producer = client.topic('table', utf8).producer();
  const sent = ['1', '', '3'].map((value) => producer.send({ key: 'k', value, isNull: false }));
  expect((await Promise.allSettled(sent)).map(({ status }) => status)).toEqual(['fulfilled', 'rejected', 'fulfilled']);
  expect(await rowsOf(client, 'table', 2)).toEqual(["k='1'", "k='3'"]);
});

test('produce reports and skips the line of an empty value that its topic cannot keep', async () => {
  await using broker = await testBroker({ listen: true });
  const client = broker.client();
  await client.admin.createTopic({ name: 'table', ...LACKS_EMPTY });
  const stdin = ['1', '', '3'].map((value) => `${JSON.stringify({ key: 'k', value, isNull: false })}\n`).join('');
  const { code, stderr } = await logdrive(['produce', 'table', '--json', '-s', broker.url!], { stdin });
  expect([code, stderr]).toEqual([2, expect.stringMatching(/line 2 .*keepsEmpty.*skipped/)]);
  expect(await rowsOf(client, 'table', 2)).toEqual(["k='1'", "k='3'"]);
});

test('a program can read the headers of a PreparedRecord as text', () => {
  expectTypeOf<PreparedRecord['headers']>().toEqualTypeOf<Readonly<Record<string, string>> | undefined>();
});
