/** Warnings about records that keep another topic's partition, or that a codec turns into tombstones. */
// @module-tag slow
import { afterAll, afterEach, beforeAll, expect, test, vi } from 'vitest';
import { type Client, type Codec, type NewRecord, type Topic, utf8 } from '../../src/client/index.ts';
import { type TestBroker, testBroker } from '../../src/testing/index.ts';

/** As in Protocol Buffers, the default value has no bytes. */
const counts: Codec<number, string> = {
  contentType: 'application/x-protobuf',
  encodeKey: utf8.encodeValue,
  encodeValue: (count) => Uint8Array.from(count === 0 ? [] : [count]),
  decodeValue: (bytes) => bytes[0] ?? 0,
};

type Way = (topic: Topic<number, string>, record: NewRecord<number, string>, client: Client) => Promise<unknown>;

const WITH_PARTITION: Readonly<Record<string, Way>> = {
  append: (topic, record) => topic.append(record),
  appendBatch: (topic, record) => topic.appendBatch([record]),
  appendLater: (topic, record) => topic.appendLater(record, { afterMs: 1_000 }),
  enqueue: (topic, record) => topic.enqueue(record),
  producer: (topic, record) => topic.producer().send(record),
};
const ALL: Readonly<Record<string, Way>> = {
  ...WITH_PARTITION,
  outbox: async (topic, { key, value }, client) => {
    await using outbox = client.outbox('shop', { check: () => 'rollback' });
    await outbox.prepare({ topic, key, value });
  },
  schedule: async (topic, { key, value }, client) => {
    await (await client.schedule('count', { everyMs: 60_000 }, { topic, key, value })).stop();
  },
  storeSchedule: (topic, { key, value }, { admin }) =>
    admin.storeSchedule('stored', { everyMs: 60_000 }, { topic, key, value }),
};

let broker: TestBroker;

beforeAll(async () => {
  broker = await testBroker();
  await broker.client().admin.createTopic({ name: 'stock', partitions: 2, compaction: {} });
  await broker.client().admin.createTopic({ name: 'plain' });
});
afterAll(() => broker.stop());
afterEach(() => vi.restoreAllMocks());

/** Appends the record twice with a new client, and returns the warnings. */
async function warningsOf(way: Way, name: string, record: NewRecord<number, string>): Promise<readonly string[]> {
  const warn = vi.spyOn(process.stderr, 'write').mockReturnValue(true);
  warn.mockClear();
  const client = broker.client();
  for (let round = 0; round < 2; round += 1) await way(client.topic(name, counts), record, client);
  await client.admin.describeTopic(name);
  await client.close();
  return warn.mock.calls.map(([line]) => String(line));
}

test.each(Object.entries(ALL))('%s warns once of a message that becomes a tombstone', async (_, way) => {
  const record = { key: 'book', value: 0 };
  expect(await warningsOf(way, 'stock', record)).toEqual([expect.stringMatching(/"stock" deletes its key/)]);
  expect(await warningsOf(way, 'plain', record)).toEqual([]);
});

test('an empty string or empty bytes delete a key without a warning', async () => {
  const way: Way = async (_topic, _record, client) => {
    await client.topic('stock', utf8).append({ key: 'book', value: '' });
    await client.topic('stock').append({ key: Uint8Array.of(1), value: new Uint8Array(0) });
  };
  expect(await warningsOf(way, 'stock', { value: 1 })).toEqual([]);
});
