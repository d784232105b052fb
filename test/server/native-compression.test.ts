/** Compressed batches over logdrive's own protocol. Every limit counts their plain size. */
// @module-tag slow
import zlib from 'node:zlib';
import { afterEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { Admission } from '../../src/broker/appends/admission.ts';
import { Shedding } from '../../src/broker/nodes/shedding.ts';
import { nodeCompression } from '../../src/client/connection/compression-node.ts';
import { type Client, connect } from '../../src/client/index.ts';
import { codecIn, withRecords } from '../../src/protocol/batch-codec.ts';
import { BATCH_BYTES_MAX, CONNECTION_INFLIGHT_BYTES_MAX, LogError, splitBatches } from '../../src/protocol/index.ts';
import type { NodeServer } from '../../src/server/index.ts';
import { crc32c } from '../../storage/index.ts';
import { bytesOf } from '../support/storage-fixture.ts';
import { closeAll, closeLater } from './support/closing.ts';
import { metricOf, openCluster, openNode } from './support/real-node.ts';
import { append, batchOf, type Client as Session, subscribe, welcomed } from './support/session-client.ts';

afterEach(closeAll);

const [GZIP, ZSTD] = [1, 4];
const MIB = 1024 * 1024;
const compression = nodeCompression(crc32c);
const CODECS = (['gzip', 'zstd'] as const).filter((name) => compression[name] !== undefined);

/** 10,000 characters that shrink by about `ratio`. */
const textOf = (seed: number, ratio = 10): string =>
  Buffer.from(bytesOf(seed, 7_500 / ratio))
    .toString('base64')
    .repeat(ratio);
const PLAIN = batchOf(textOf(0));
const COMPRESSED = compression.gzip(PLAIN)!;

const sleep = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));
const sentBytes = (node: NodeServer): Promise<number> => metricOf(node, 'logdrive_read_bytes_total{face="ws"}');
const sessionOn = ({ httpUrl }: NodeServer, token?: string): Promise<Session> =>
  welcomed({ port: Number(new URL(httpUrl!).port) }, token);
const codecsIn = (session: Session): number[] =>
  session.of('data').flatMap(({ payload }) => splitBatches(payload).map(codecIn));

async function clientWithTopic(node: NodeServer): Promise<Client> {
  const client = await connect(node.httpUrl!);
  closeLater(() => client.close());
  await client.admin.createTopic({ name: 'orders', replicas: 1 });
  return client;
}

/** Appends each value in a batch of its own. */
async function produce(client: Client, count: number, codec: 'none' | 'gzip' | 'zstd' = 'gzip'): Promise<string[]> {
  const producer = client.topic('orders').producer({ compression: codec });
  const values = Array.from({ length: count }, (_, at) => textOf(at));
  for (const value of values) await producer.send({ value: Buffer.from(value) });
  await producer.close();
  return values;
}

test.each(CODECS)('%s batches stay compressed up to the subscriber, whose buffer counts plain bytes', async (codec) => {
  const node = await openNode();
  const client = await clientWithTopic(node);
  const values = await produce(client, 100, codec);
  const { storedBytes, diskBytes } = (await client.admin.describeTopic('orders')).partitions[0]!;
  expect(storedBytes).toBeGreaterThan(1_000_000);
  expect(diskBytes).toBeLessThan(150_000);
  const topic = client.topic('orders');
  const records = [];
  for await (const record of topic.subscribe({ from: 'earliest', maxBufferedBytes: 100_000 })) {
    if (records.push(record) === values.length) break;
    if (records.length > 1) continue;
    await sleep(1_000);
    expect(await sentBytes(node)).toBeLessThan(15 * COMPRESSED.length);
  }
  expect(records.map(({ value }) => Buffer.from(value).toString())).toEqual(values);
  expect(await sentBytes(node)).toBeLessThan(150_000);
  expect(records[0]).toStrictEqual((await topic.read({ from: 'earliest' })).records[0]);
});

test('a subscriber with a small buffer reads the compressed batches behind a hole of compaction', async () => {
  const client = await clientWithTopic(await openNode());
  const topic = client.topic('orders');
  for (let at = 0; at < 700; at++) await topic.append({ key: Buffer.of(0), value: Buffer.of(1) });
  const producer = topic.producer({ compression: 'gzip' });
  for (let at = 0; at < 60; at++) await producer.send({ value: Buffer.from(textOf(at, 2)) });
  await topic.append({ key: Buffer.of(0), value: Buffer.of(2) });
  await client.admin.snapshot('orders', 0);
  await client.admin.setCompaction('orders', {});
  await sleep(10_000);
  const [offsets, stop] = [[] as number[], new AbortController()];
  void sleep(5_000).then(() => stop.abort());
  for await (const { offset } of topic.subscribe({ from: 'earliest', maxBufferedBytes: 65_536, signal: stop.signal })) {
    if (offsets.push(offset) === 61) break;
  }
  expect(offsets).toEqual(Array.from({ length: 61 }, (_, at) => 700 + at));
});

test('retention by bytes keeps the same records with and without compression', async () => {
  const earliestWith = async (codec: 'none' | 'gzip'): Promise<number> => {
    const limits = { recordBytesMax: 32_768, batchBytesMax: 65_536 };
    const client = await clientWithTopic(await openNode({ wal: { segmentBytes: 65_536 }, limits }));
    await client.admin.setRetention('orders', { maxBytes: 200_000 });
    await produce(client, 60, codec);
    await sleep(5_000);
    return (await client.admin.describeTopic('orders')).partitions[0]!.earliest;
  };
  const earliest = await earliestWith('none');
  expect(earliest).toBeGreaterThan(30);
  expect(await earliestWith('gzip')).toBe(earliest);
});

describe.each(['a backlog', 'the tail'])('a reader of %s', (where) => {
  test('uses credit for plain bytes, also on a node without a replica', async () => {
    const nodes = await openCluster(3);
    const client = await clientWithTopic(nodes[0]!);
    const sessions = await Promise.all(nodes.map((node) => sessionOn(node)));
    if (where === 'a backlog') await produce(client, 10);
    for (const session of sessions) session.send(subscribe({ codecs: 1 << GZIP, creditBytes: 25_000 }), 1);
    await sleep(100);
    await produce(client, 10);
    await sleep(1_000);
    for (const session of sessions) expect(codecsIn(session)).toEqual([GZIP, GZIP, GZIP]);
  });

  test('uses its quota for plain bytes', async () => {
    const node = await openNode();
    const client = await clientWithTopic(node);
    await client.admin.setUser({ name: 'shop', read: ['orders'], quota: { readBytesPerSecond: 12_000 } });
    const session = await sessionOn(node, (await client.admin.createToken('shop')).token);
    if (where === 'a backlog') await produce(client, 3);
    session.send(subscribe({ codecs: 1 << GZIP }), 1);
    await sleep(100);
    await produce(client, 5);
    await sleep(100);
    expect(codecsIn(session)).toEqual([GZIP, GZIP, GZIP]);
  });
});

test('a reader that shares the tail with others gets only a codec that it has named', async () => {
  const node = await openNode();
  const client = await clientWithTopic(node);
  const sessions = [];
  for (const codecs of [1 << GZIP, undefined, 1 << ZSTD]) {
    const session = await sessionOn(node);
    session.send(subscribe({ codecs }), 1);
    await session.got('position');
    sessions.push(session);
  }
  await produce(client, 2);
  await sleep(100);
  expect(sessions.slice(1).flatMap(codecsIn)).toEqual([0, 0, 0, 0]);
});

describe('an append', () => {
  const UNREADABLE = withRecords(PLAIN, GZIP, Buffer.from('no gzip'), crc32c);

  async function refusalOf(session: Session, batch: Uint8Array, plainBytes: number | undefined): Promise<string> {
    const count = session.of('nack').length + 1;
    session.send(append(count, { plainBytes }), 0, [batch]);
    return (await session.got('nack', count)).failure.code;
  }

  test('must declare the plain size of an intact batch', async () => {
    const node = await openNode();
    await clientWithTopic(node);
    const session = await sessionOn(node);
    expect(await refusalOf(session, COMPRESSED, undefined)).toBe('UNSUPPORTED');
    for (const bytes of [1, PLAIN.length - 1, PLAIN.length + 1]) {
      expect(await refusalOf(session, COMPRESSED, bytes)).toBe('INVALID');
    }
    expect(await refusalOf(session, COMPRESSED.with(70, ~COMPRESSED[70]!), PLAIN.length)).toBe('CRC');
    expect(await refusalOf(session, UNREADABLE, PLAIN.length)).toBe('INVALID');
    expect(await refusalOf(session, UNREADABLE, BATCH_BYTES_MAX + 1)).toBe('TOO_LARGE');
  });

  test('is not expanded without permission or quota', async () => {
    const node = await openNode();
    const { admin } = await clientWithTopic(node);
    await admin.setUser({ name: 'shop', read: ['orders'] });
    const session = await sessionOn(node, (await admin.createToken('shop')).token);
    expect(await refusalOf(session, UNREADABLE, PLAIN.length)).toBe('FORBIDDEN');
    await admin.setUser({ name: 'shop', append: ['orders'], quota: { appendBytesPerSecond: 1_000 } });
    session.send(append(9, { plainBytes: PLAIN.length }), 0, [COMPRESSED]);
    await session.got('ack');
    expect(await refusalOf(session, UNREADABLE, PLAIN.length)).toBe('OVERLOADED');
  });

  test.each([
    ['sheds appends', () => vi.spyOn(Shedding.prototype, 'expect')],
    ['has no room for it', () => vi.spyOn(Admission.prototype, 'expectRoom')],
  ])('is not expanded by a node that %s', async (_, spyOnCheck) => {
    const node = await openNode();
    await clientWithTopic(node);
    const session = await sessionOn(node);
    const check = spyOnCheck().mockImplementation(() => {
      throw new LogError('OVERLOADED');
    });
    onTestFinished(() => check.mockRestore());
    expect(await refusalOf(session, UNREADABLE, PLAIN.length)).toBe('OVERLOADED');
  });

  test('that would expand to 2 GiB is refused within 200 MiB of memory, and a burst is not expanded at once', async () => {
    const node = await openNode();
    await clientWithTopic(node);
    const session = await sessionOn(node);
    const members = new Array(2_048).fill(zlib.gzipSync(Buffer.alloc(MIB)));
    // Each block of this frame repeats one byte for 128 KiB.
    const frame = Buffer.from(`28b52ffd0038${'02001000'.repeat(16_383)}03001000`, 'hex');
    const batches = {
      gzip: withRecords(PLAIN, GZIP, Buffer.concat(members), crc32c),
      zstd: withRecords(PLAIN, ZSTD, frame, crc32c),
    };
    const peakKiB = process.resourceUsage().maxRSS;
    for (const codec of CODECS) expect(await refusalOf(session, batches[codec], BATCH_BYTES_MAX)).toBe('TOO_LARGE');
    expect(process.resourceUsage().maxRSS - peakKiB).toBeLessThan(200 * 1024);

    const burst = await sessionOn(node);
    const count = CONNECTION_INFLIGHT_BYTES_MAX / BATCH_BYTES_MAX + 1;
    for (let id = 0; id < count; id++) burst.send(append(id, { plainBytes: BATCH_BYTES_MAX }), 0, [UNREADABLE]);
    expect((await burst.got('nack', count)).failure.code).toBe('OVERLOADED');
    await sleep(1);
    expect(await refusalOf(burst, UNREADABLE, BATCH_BYTES_MAX)).toBe('INVALID');
  });
});
