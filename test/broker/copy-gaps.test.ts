/** A copy stores what its source has committed, and has gaps where the source has lost records. */

// @module-tag slow
import { afterAll, beforeAll, expect, test } from 'vitest';
import { type Client, type TopicSpec, utf8 } from '../../src/client/index.ts';
import { gapBatch } from '../../src/protocol/copied-batch.ts';
import { crc32cPortable, encodeRecordBatch, MARKER_HEADER, patchBatch } from '../../src/protocol/index.ts';
import { thinBatch } from '../../src/protocol/thin-batch.ts';
import { type TestBroker, testBroker } from '../../src/testing/index.ts';
import { copyTopic, EPOCH, listOf, openWriter } from '../support/copies.ts';
import { eventually } from '../support/eventually.ts';

const BILLION = 1_000_000_000;
const COPY = {
  mirror: { source: 'eu:4437', clusterId: 'eu', topicId: 900, epoch: EPOCH },
  timelines: [{ clusterId: 'eu', number: 900, firstOffsets: [] }],
};
let broker: TestBroker;
let client: Client;

beforeAll(async () => {
  broker = await testBroker({ nodes: 3 });
  client = broker.client();
});
afterAll(() => broker.stop());

/** A stored batch with one record for each letter, which is its key and value. A dot is a removed record. */
function stored(baseOffset: number, letters: string): Uint8Array {
  const records = [...letters].map((letter) => ({ key: Buffer.from(letter), value: Buffer.from(letter) }));
  const batch = encodeRecordBatch(records, { nowMs: 1, crc32c: crc32cPortable });
  patchBatch(batch, baseOffset, 1);
  return thinBatch(batch, ({ offset }) => letters[offset - baseOffset] !== '.', crc32cPortable);
}

/** Creates a copy, and writes batches into it. A number is the end of a gap. */
async function copyOf(spec: TopicSpec, parts: readonly (Uint8Array | number)[]): Promise<void> {
  await client.admin.createTopic({ ...spec, ...COPY });
  const writer = await openWriter(client, spec.name);
  for (const part of parts) await (typeof part === 'number' ? writer.skipTo(part) : writer.write(part));
  await writer.settled();
  writer.close();
}

async function contents(name: string): Promise<readonly string[]> {
  const records = await listOf(client.topic(name, utf8).subscribe({ from: 'earliest', to: 'tail' }));
  return records.map(({ offset, value }) => `${offset}${value}`);
}

test('consumers get the records at their offsets and nothing else, from every replica', async () => {
  await copyOf({ name: 'gaps' }, [stored(2, 'a.b.'), stored(BILLION, '.c'), 6 * BILLION]);
  const expected = ['2a', '4b', `${BILLION + 1}c`];
  expect(await contents('gaps')).toEqual(expected);
  const [partition] = (await client.admin.describeTopic('gaps')).partitions;
  expect(partition!.tail).toBe(6 * BILLION);
  expect(partition!.storedBytes).toBeLessThan(10_000);
  await client.admin.promoteTopic('gaps');
  await broker.kill('leader', 'gaps');
  await client.topic('gaps', utf8).append({ value: 'd' });
  await broker.restart();
  for (const node of partition!.replicas) {
    await client.admin.transferLeader('gaps', 0, node);
    expect(await contents('gaps')).toEqual([...expected, `${6 * BILLION}d`]);
  }
  await client.admin.snapshot('gaps', 0);
});

test('a batch that overlaps the tail is shortened, and one that ends there is skipped', async () => {
  await copyOf({ name: 'cut', firstOffsets: [11] }, [stored(5, 'xy'), stored(10, 'abc.e.'), stored(16, 'f')]);
  expect(await contents('cut')).toEqual(['11b', '12c', '14e', '16f']);
});

test('a gap can be trimmed away', async () => {
  await copyOf({ name: 'trimmed' }, [stored(0, 'a'), BILLION]);
  await client.admin.trim('trimmed', BILLION, 0, { mirrorEpoch: EPOCH });
  expect(await client.topic('trimmed').tail()).toMatchObject({ earliest: BILLION, offset: BILLION });
  expect(await contents('trimmed')).toEqual([]);
});

test('a gap is appended at its own offset or not at all, and only by the mirror', async () => {
  await copyOf({ name: 'refused' }, [5]);
  await client.admin.createTopic({ name: 'ordinary' });
  const append = async (topic: string, batch: Uint8Array, mirrorEpoch?: number): Promise<unknown> => {
    const appender = await client.topic(topic).batchAppender(0, { mirrorEpoch });
    return await appender.append(batch, 5).finally(() => appender.close());
  };
  const gap = (offset: number): Uint8Array => gapBatch(offset, 5, crc32cPortable);
  await expect(append('refused', gap(0), EPOCH)).rejects.toMatchObject({ code: 'OUT_OF_RANGE' });
  await expect(append('refused', gap(5), EPOCH + 1)).rejects.toMatchObject({ code: 'PRODUCER_FENCED' });
  await expect(append('refused', gap(5).with(26, 9), EPOCH)).rejects.toMatchObject({ code: 'INVALID' });
  await expect(append('refused', gap(2 ** 52), EPOCH)).rejects.toMatchObject({ code: 'INVALID' });
  for (const batch of [gap(0), stored(0, 'a...b')]) {
    await expect(append('ordinary', batch)).rejects.toMatchObject({ code: 'INVALID' });
  }
  expect((await client.topic('refused').tail()).offset).toBe(5);
});

test('a writer that has lost its position fails permanently', async () => {
  await copyOf({ name: 'late' }, []);
  const [first, late] = [await openWriter(client, 'late'), await openWriter(client, 'late')];
  await first.write(stored(3, 'a'));
  await first.settled();
  await late.skipTo(9);
  await expect(late.settled()).rejects.toMatchObject({ code: 'OUT_OF_RANGE' });
  await expect(late.write(stored(9, 'b'))).rejects.toMatchObject({ code: 'OUT_OF_RANGE' });
  for (const writer of [first, late]) writer.close();
  expect(await contents('late')).toEqual(['3a']);
});

test('a stream that the source has closed, lost to retention and started again is copied', async () => {
  const closing = { key: Buffer.from('s'), value: new Uint8Array(0) };
  const headers = [{ key: MARKER_HEADER, value: Buffer.from('close') }];
  const close = encodeRecordBatch([{ ...closing, headers }], { nowMs: 1, crc32c: crc32cPortable });
  patchBatch(close, 1, 1);
  await copyOf({ name: 'runs', streams: true }, [stored(0, 's'), close, stored(BILLION, 's')]);
  await client.admin.trim('runs', 2, 0, { mirrorEpoch: EPOCH });
  await client.admin.promoteTopic('runs');
  const stream = client.topic('runs', utf8).stream('s');
  const { version, etag } = await stream.info();
  expect(version).toBe(BILLION);
  await stream.append('more', { ifVersion: etag });
  expect((await stream.fold((all: string, value) => `${all} ${value}`, '', { complete: false })).state).toBe(' s more');
});

test.each([false, true])('a queue passes gaps of billions at once (streams: %s)', async (streams) => {
  const name = `jobs-${streams}`;
  await copyOf({ name, streams }, [stored(1, 'a.b'), stored(BILLION, 'c'), 2 * BILLION]);
  await client.admin.promoteTopic(name);
  await client.admin.ensureQueue({ topic: name, name: 'q', from: 'earliest' });
  const values: string[] = [];
  const worker = client
    .topic(name, utf8)
    .queue('q')
    .work(({ value }) => void values.push(value));
  const left = async (): Promise<number> => (await client.admin.describeQueue(name, 'q')).partitions[0]!.lag;
  await eventually(async () => (await left()) === 0, { what: 'the end of the lag' });
  // The lag ends when the jobs are leased, which is before the worker has received them.
  await eventually(() => values.length >= 3, { what: 'three jobs' });
  await worker.drain();
  expect(values.sort()).toEqual(['a', 'b', 'c']);
});

test('compaction passes a gap with more offsets than it has room for keys', async () => {
  await copyOf({ name: 'compacted', compaction: {} }, [stored(0, 'ab'), stored(BILLION, 'a')]);
  await client.admin.promoteTopic('compacted');
  await client.admin.snapshot('compacted', 0);
  const compacted = async (): Promise<readonly string[]> => {
    await broker.advance(600_000);
    return await contents('compacted');
  };
  await eventually(async () => (await compacted()).length <= 2, { what: 'the compaction' });
  expect(await contents('compacted')).toEqual(['1b', `${BILLION}a`]);
});

test('a Durable Stream with a time to live can be read in a copy, and is not prolonged', async () => {
  await using eu = await testBroker({ listen: true });
  await using us = await testBroker({ listen: true });
  const urlIn = ({ url }: TestBroker): string => `${new URL(url!.replace(/^ws/, 'http')).origin}/v1/stream/answer`;
  const headers = { 'content-type': 'text/plain', 'stream-ttl': '3600' };
  await fetch(urlIn(eu), { method: 'PUT', headers, body: 'hello' });
  const [topic] = await listOf(eu.client().admin.listTopics());
  await copyTopic(eu.client(), us.client(), topic!.name);
  await us.advance(3_000_000);
  expect(await (await fetch(urlIn(us))).text()).toBe('hello');
  await us.advance(1_000_000);
  expect((await fetch(urlIn(us))).status).toBe(404);
});
