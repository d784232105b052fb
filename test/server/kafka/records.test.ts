/** Produce, Fetch and ListOffsets, where logdrive differs from Kafka or meets its own clients. */
// @module-tag slow
import { gzipSync } from 'node:zlib';
import { describe, expect, test } from 'vitest';
import { utf8 } from '../../../src/index.ts';
import { CODES } from '../../../src/server/kafka/wire/errors.ts';
import { eventually } from '../../support/eventually.ts';
import { startNode } from './support/connect.ts';
import { batchOf, fetchFrom, produce, produceRequest } from './support/requests.ts';
import { encodeRequest, type Message, sized } from './support/wire.ts';

async function begin() {
  const node = await startNode();
  const wire = await node.connect();
  const send = (sequence: number, ...records: Parameters<typeof batchOf>[0]) =>
    produce(wire, 'orders', batchOf(records, { id: 7, sequence }));
  return { ...node, wire, send, stored: async () => (await fetchFrom(wire, 'orders')).values };
}

describe('an idempotent producer', () => {
  test('begins with any number, wraps at 2^31, and is deduplicated on both sides of the wrap', async () => {
    const { send, stored } = await begin();
    for (const _ of ['first', 'again']) {
      expect(await send(2 ** 31 - 1, 'a', 'b')).toMatchObject({ errorCode: 0, baseOffset: 0 });
      expect(await send(1, 'c')).toMatchObject({ errorCode: 0, baseOffset: 2 });
    }
    expect(await stored()).toEqual(['a', 'b', 'c']);
  });

  test('gets no acknowledgment for a number below its first one', async () => {
    const { send } = await begin();
    await send(5, 'a');
    expect(await send(4, 'b')).toMatchObject({ errorCode: CODES.OUT_OF_ORDER_SEQUENCE_NUMBER });
  });

  test.each([
    [{ value: 'b' }, 1],
    [{ value: null }, 1],
    [{ value: '', key: 'k' }, 1],
    [{ value: '', header: 'h' }, 1],
    [{ value: '', timestampMs: 5 }, 0],
  ])('that reuses a number for %j gets offset %i', async (record, baseOffset) => {
    const { send } = await begin();
    await send(0, '');
    expect(await send(0, record)).toMatchObject({ errorCode: 0, baseOffset });
  });

  test('is not held up for good by a failure whose retry went to another node', async () => {
    const { wire, send } = await begin();
    await produce(wire, 'orders', batchOf(['x'], { id: 7 }).fill(0, 17, 21));
    await send(9, 'a');
    expect(await send(9, 'a')).toMatchObject({ errorCode: 0 });
    expect((await fetchFrom(wire, 'orders')).records.readInt32BE(12), 'the leader epoch').toBe(-1);
  });

  test('is refused a retry whose original was trimmed', async () => {
    const { send, client } = await begin();
    await Promise.all([send(0, 'a'), send(1, 'b')]);
    await client.admin.trim('orders', 1);
    expect(await send(0, 'a')).toMatchObject({ errorCode: CODES.OUT_OF_ORDER_SEQUENCE_NUMBER });
    expect(await send(2, 'c')).toMatchObject({ baseOffset: 2, logStartOffset: 1 });
  });

  test.each([0, 1])('gets the retriable error of batch %i for the batches behind it too', async (failing) => {
    const { wire, send, stored } = await begin();
    const first = failing === 1 && send(0, 'a');
    const damaged = batchOf(['x'], { id: 7, sequence: failing }).fill(0, 17, 21);
    await Promise.all([first, produce(wire, 'orders', damaged)]);
    expect(await send(failing + 1, 'c')).toMatchObject({ errorCode: CODES.CORRUPT_MESSAGE });
    await Promise.all([send(failing, 'b'), send(failing + 1, 'c')]);
    expect(await stored()).toEqual(['a', 'b', 'c'].slice(1 - failing));
  });

  test.each([0, 5, 2 ** 31 - 1])(
    'begins with the retry of batch %i while its successor is in flight',
    async (first) => {
      const { wire, send, stored } = await begin();
      const next = (first + 1) % 2 ** 31;
      await produce(wire, 'orders', batchOf(['x'], { id: 7, sequence: first }).fill(0, 17, 21));
      const [successor, retry] = await Promise.all([send(next, 'b'), send(first, 'a')]);
      expect([successor.errorCode, retry.errorCode]).toEqual([CODES.NOT_LEADER_OR_FOLLOWER, 0]);
      await send(next, 'b');
      expect(await stored()).toEqual(['a', 'b']);
    },
  );

  test.each([{ sequence: -(2 ** 31) }, { epoch: -(2 ** 15) }])('is refused after an overflow to %j', async (fields) => {
    const { wire, stored } = await begin();
    const response = await produce(wire, 'orders', batchOf(['a'], { id: 7, ...fields }));
    expect(response).toMatchObject({ errorCode: CODES.INVALID_RECORD });
    expect(await stored()).toEqual([]);
  });

  test('does not begin behind a refused batch, even if its number has wrapped to 0', async () => {
    const { wire, send, stored } = await begin();
    await produce(wire, 'orders', batchOf(['x'], { id: 7, sequence: 2 ** 31 - 1 }).fill(0, 17, 21));
    expect(await send(0, 'b')).toMatchObject({ errorCode: CODES.CORRUPT_MESSAGE });
    await Promise.all([send(2 ** 31 - 1, 'a'), send(0, 'b')]);
    expect(await stored()).toEqual(['a', 'b']);
  });
});

test('the producer id -1 with the sequence 0 is no producer', async () => {
  const { wire, stored } = await begin();
  for (const _ of [1, 2]) await produce(wire, 'orders', batchOf(['a'], { epoch: 0, sequence: 0 }));
  expect(await stored()).toEqual(['a', 'a']);
});

test('with acks=0, requests count after the client has closed, and a failure closes the connection', async () => {
  const { connect, stored, log } = await begin();
  const unacked = (topic: string, value: string) =>
    sized(encodeRequest('Produce', { ...produceRequest(topic, batchOf([value])), acks: 0 }, 7));
  const values = Array.from({ length: 3_000 }, (_, at) => `${at}`);
  const [hasty, lost] = [await connect(), await connect()];
  hasty.write(Buffer.concat(values.map((value) => unacked('orders', value))));
  hasty.close();
  await eventually(async () => (await stored()).includes('2999'), { what: 'the last record' });
  expect(await stored()).toEqual(values);
  lost.write(unacked('missing', 'a'));
  await lost.closed;
  expect(log()).toContain('An append with acks=0 failed');
});

test('a compacted topic refuses an empty value, and takes null', async () => {
  const { wire, client, log } = await begin();
  await client.admin.createTopic({ name: 'table', compaction: { keepsEmpty: false } });
  for (const codec of [{}, { attributes: 1, transform: gzipSync }]) {
    const send = (value: string | null) => produce(wire, 'table', batchOf([{ key: 'k', value }], codec));
    expect(await send('')).toMatchObject({
      errorCode: CODES.INVALID_RECORD,
      errorMessage: expect.stringContaining('empty value'),
    });
    expect(await send(null)).toMatchObject({ errorCode: 0 });
  }
  expect(log().match(/An empty value/g)).toHaveLength(1);
});

test.each([
  ['without a key', { value: 'v' }, 'needs a key'],
  ['with an empty value', { key: 'k', value: '' }, 'empty value'],
])('a refused batch names its records %s', async (_, invalid, text) => {
  const { wire, client } = await begin();
  await client.admin.createTopic({ name: 'table', compaction: { keepsEmpty: false } });
  const valid = { key: 'k', value: 'v' };
  const { errorCode, recordErrors } = await produce(wire, 'table', batchOf([valid, invalid, valid, invalid]));
  const named = [1, 3].map((batchIndex) => ({ batchIndex, batchIndexErrorMessage: expect.stringContaining(text) }));
  expect([errorCode, recordErrors]).toEqual([CODES.INVALID_RECORD, named]);
});

test('a topic with keepsEmpty stores empty values of Kafka, and tombstones of logdrive as null', async () => {
  const { wire, client } = await begin();
  await client.admin.createTopic({ name: 'table', compaction: { keepsEmpty: true } });
  const batch = batchOf(['', null].map((value) => ({ key: 'k', value })));
  expect(await produce(wire, 'table', batch)).toMatchObject({ errorCode: 0 });
  await client.topic('table').append({ key: Buffer.from('k'), value: Buffer.alloc(0), isNull: true });
  const { records } = await client.topic('table').read();
  expect(records.map(({ isNull }) => isNull)).toEqual([false, true, true]);
});

test.each([
  ['a transactional batch', () => batchOf(['a'], { attributes: 0x10 }), CODES.INVALID_RECORD],
  ['an unknown codec', () => batchOf(['a'], { attributes: 7 }), CODES.UNSUPPORTED_COMPRESSION_TYPE],
  ['the format of Kafka 0.10', () => batchOf(['a']).fill(1, 16, 17), CODES.UNSUPPORTED_FOR_MESSAGE_FORMAT],
  ['too many records', () => batchOf(['a']).fill(1, 57, 61), CODES.MESSAGE_TOO_LARGE],
  [
    'a gigabyte of gzip',
    () =>
      batchOf(['a'], {
        attributes: 1,
        transform: () => Buffer.concat(Array(1_024).fill(gzipSync(Buffer.alloc(1 << 20)))),
      }),
    CODES.MESSAGE_TOO_LARGE,
  ],
])('%s is refused', async (_, batch, errorCode) => {
  const { wire, stored } = await begin();
  expect(await produce(wire, 'orders', batch())).toMatchObject({ errorCode });
  expect(await stored()).toEqual([]);
});

test("a Kafka producer's record reaches a subscriber and a queue", async () => {
  const { wire, client } = await begin();
  const mails = await client.queue('mails');
  await produce(
    wire,
    'mails',
    batchOf([{ key: 'k', value: '"ann"', header: 'x' }], { attributes: 1, transform: gzipSync }),
  );
  expect((await client.topic('mails', utf8).read()).records).toMatchObject([{ value: '"ann"', offset: 0 }]);
  expect(await new Promise((resolve) => mails.work(async ({ value }) => resolve(value)))).toBe('ann');
});

test('a waiting fetch gets a delayed record when it is due', async () => {
  const { wire, client } = await begin();
  const startMs = Date.now();
  await client.topic('orders', utf8).appendLater({ value: 'a' }, { afterMs: 2_000 });
  expect(await fetchFrom(wire, 'orders', 0, { maxWaitMs: 20_000 })).toMatchObject({ values: ['a'] });
  expect(Math.floor((Date.now() - startMs) / 1_000)).toBe(2);
});

test('a consumer sees no stream marker, and moves past one at the tail', async () => {
  const { wire, client } = await begin();
  await client.admin.createTopic({ name: 'chats', streams: true });
  await produce(wire, 'chats', batchOf([{ key: 'ann', value: 'hi' }]));
  await client.topic('chats').stream('ann').close();
  expect(await fetchFrom(wire, 'chats')).toMatchObject({ values: ['hi'], highWatermark: 2 });
  expect(await fetchFrom(wire, 'chats', 1)).toMatchObject({ values: [], next: 2 });
  expect(await produce(wire, 'chats', batchOf([{ key: 'ann', value: 'late' }]))).toMatchObject({
    errorCode: CODES.INVALID_RECORD,
  });
});

test('only the first batch exceeds a limit, and above 4 MiB every partition gets its turn', async () => {
  const { wire, client } = await begin();
  const indexes = [0, 1, 2, 3, 4, 5];
  await client.admin.createTopic({ name: 'wide', partitions: indexes.length });
  for (const index of indexes) await produce(wire, 'wide', batchOf(['x'.repeat(900_000)]), index);
  const served = async (maxBytes: number, partitionMaxBytes: number): Promise<number[]> => {
    const topics = [{ topic: 'wide', partitions: indexes.map((partition) => ({ partition, partitionMaxBytes })) }];
    const { partitions } = (await wire.ask('Fetch', { maxBytes, topics })).responses[0];
    return partitions.flatMap((each: Message) => (each.records.length > 0 ? each.partitionIndex : []));
  };
  expect(await served(1, 1e6)).toEqual([0]);
  expect(await served(4e6, 1)).toEqual([0]);
  expect(await served(2e6, 1e6)).toEqual([0, 1]);
  const pages = await Promise.all(Array.from({ length: 15 }, () => served(50e6, 1e6)));
  expect(new Set(pages.map(({ length }) => length))).toEqual(new Set([4]));
  expect(new Set(pages.flat())).toEqual(new Set(indexes));
});

test('a search by time finds its record in a large partition', async () => {
  const { wire } = await begin();
  const old = batchOf(Array(10_001).fill({ value: 'old', timestampMs: Date.now() }));
  for (let left = 10; left > 0; left--) await produce(wire, 'orders', old);
  await new Promise((resolve) => setTimeout(resolve, 10_000));
  const timestampMs = Date.now();
  await produce(wire, 'orders', batchOf(['a', { value: 'b', timestampMs }]));
  const partitions = [0, timestampMs, -3, timestampMs + 1, timestampMs + 1e9].map((timestamp) => ({ timestamp }));
  const { topics } = await wire.ask('ListOffsets', { topics: [{ name: 'orders', partitions }] });
  expect(topics[0].partitions.map(({ offset }: Message) => offset)).toEqual([0, 100_011, 100_011, -1, -1]);
});
