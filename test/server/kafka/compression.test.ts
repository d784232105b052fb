/** Which batches a node keeps compressed, and that every kind of reader gets their records. */
// @module-tag slow
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { Kafka, logLevel } from 'kafkajs';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { type BrokerConfig, type Client, createBroker, utf8 } from '../../../src/index.ts';
import { DiskHealth } from '../../../src/node/disk-health.ts';
import { codecIn } from '../../../src/protocol/compressed-batch.ts';
import { CODECS } from '../../../src/protocol/decompress.ts';
import { BATCH_OVERHEAD_BYTES, crc32cPortable, splitBatches, verifyBatch } from '../../../src/protocol/index.ts';
import type { TestBroker } from '../../../src/testing/index.ts';
import { logdriveOk } from '../../support/command.ts';
import { CODEC_NAMES, compressedBatch, FRAMES, RECORDS, VALUES } from '../../support/compressed-batches.ts';
import { eventually } from '../../support/eventually.ts';
import { hasReleased, Released } from '../../support/released.ts';
import { listOf } from '../../tools/backup/support/scene.ts';
import { Mirror, Region } from '../../tools/mirror/support.ts';
import { startNode } from './support/connect.ts';
import { batchOf, fetchRequest, produce, searchRequest } from './support/requests.ts';
import type { Wire } from './support/wire.ts';

const ALL_CODECS = { kafka: { fetchCodecs: CODEC_NAMES } };
const ALL_VALUES = CODEC_NAMES.flatMap(() => VALUES);
const GZIP = { attributes: CODECS.gzip, transform: gzipSync };

const valuesOf = (records: readonly { value: unknown }[]) => records.map(({ value }) => value);
const valuesIn = async (client: Client) =>
  valuesOf((await client.topic('orders', utf8).read({ markers: false })).records);

async function fetched(wire: Wire, version = 12): Promise<readonly Uint8Array[]> {
  return splitBatches((await wire.ask('Fetch', fetchRequest('orders', 0), version)).responses[0].partitions[0].records);
}

/** A node whose topic has one batch of each codec. */
async function filledNode(config: BrokerConfig = {}) {
  const node = await startNode({ listen: '127.0.0.1:0', ...config });
  const wire = await node.connect();
  for (const [id, codec] of CODEC_NAMES.entries()) {
    expect(await produce(wire, 'orders', compressedBatch(codec, { id }))).toMatchObject({ errorCode: 0 });
  }
  return { ...node, wire, url: node.broker.url! };
}

async function tempDir(): Promise<string> {
  const dir = await mkdtemp(join(tmpdir(), 'logdrive-compression-'));
  onTestFinished(() => rm(dir, { recursive: true }));
  return dir;
}

describe("Kafka's consumers", () => {
  test("get the producer's bytes for the listed codecs, and zstd from version 10", async () => {
    const { wire } = await filledNode(ALL_CODECS);
    const batches = await fetched(wire, 10);
    expect(batches.map((batch) => Buffer.from(batch.subarray(BATCH_OVERHEAD_BYTES)))).toEqual(Object.values(FRAMES));
    expect(batches.map((batch) => verifyBatch(batch, crc32cPortable).baseOffset)).toEqual([0, 12, 24, 36]);
    expect((await fetched(wire, 9)).map(codecIn)).toEqual([1, 2, 3, 0]);
  });

  test('use their quota for plain bytes', async () => {
    const { connectAs } = await filledNode(ALL_CODECS);
    const wire = await connectAs('bob', { read: ['orders'], quota: { readBytesPerSecond: 3_000 } });
    const { responses, throttleTimeMs } = await wire.ask('Fetch', fetchRequest('orders', 0), 12);
    expect(responses[0].partitions[0].records.length).toBeLessThan(2_000);
    expect(throttleTimeMs).toBeGreaterThan(1_000);
  });

  test('get only gzip by default, so that KafkaJS needs no plug-in', async () => {
    const { wire, broker } = await filledNode();
    expect((await fetched(wire)).map(codecIn)).toEqual([1, 0, 0, 0]);
    const kafka = new Kafka({ brokers: [broker.kafkaAddress!], logLevel: logLevel.NOTHING });
    const [consumer, values] = [kafka.consumer({ groupId: 'bare', maxWaitTimeInMs: 100 }), [] as string[]];
    await consumer.connect();
    await consumer.subscribe({ topic: 'orders', fromBeginning: true });
    await consumer.run({ eachMessage: async ({ message }) => void values.push(`${message.value}`) });
    await eventually(() => values.length >= ALL_VALUES.length, { what: 'all records' });
    await consumer.disconnect();
    expect(values).toEqual(ALL_VALUES);
  });
});

describe('a batch is stored plain', () => {
  test.each([
    ['if it saves too little', batchOf(VALUES.slice(0, 2), GZIP)],
    ['if it would grow too much', batchOf(['a'.repeat(50_000)], GZIP)],
    ['if its frame is unusual', compressedBatch('lz4', { transform: () => FRAMES.lz4.subarray(0, -1) })],
  ])('%s', async (_, batch) => {
    const wire = await (await startNode(ALL_CODECS)).connect();
    await produce(wire, 'orders', batch);
    expect((await fetched(wire)).map(codecIn)).toEqual([0]);
  });
});

describe('the records of compressed batches reach', () => {
  test('the check for duplicates and the search by time', async () => {
    const { wire, client } = await filledNode(ALL_CODECS);
    const retried = await produce(wire, 'orders', compressedBatch('lz4', { id: 2 }));
    expect(retried).toMatchObject({ errorCode: 0, baseOffset: 24 });
    const { topics } = await wire.ask('ListOffsets', searchRequest('orders', 1_005));
    expect(topics[0].partitions[0]).toMatchObject({ offset: 5, timestamp: 1_005 });
    expect(await valuesIn(client)).toEqual(ALL_VALUES);
  });

  test('HTTP, also from the middle of a batch', async () => {
    const { url } = await filledNode();
    const response = await fetch(`http://${new URL(url).host}/v1/topics/orders/records?offset=5&limit=35`);
    expect(await response.json()).toMatchObject({ records: ALL_VALUES.slice(5, 40).map((value) => ({ value })) });
  });

  test.runIf(hasReleased)('a client of the previous release', async () => {
    const { url } = await filledNode();
    const released = await (await Released.build()).client();
    const [client, values] = [await released.connect(url), [] as string[]];
    for await (const { value } of client.topic('orders', released.utf8).subscribe({ from: { offset: 5 } })) {
      if (values.push(value) === ALL_VALUES.length - 5) break;
    }
    await client.close();
    expect(values).toEqual(ALL_VALUES.slice(5));
  });

  test('a queue that is added later, whose new batches are stored plain', async () => {
    const { client, wire } = await filledNode(ALL_CODECS);
    await client.admin.ensureQueue({ topic: 'orders', name: 'mails' });
    const values: string[] = [];
    for await (const job of client.topic('orders', utf8).queue('mails').jobs()) {
      await job.ack();
      if (values.push(job.value) === ALL_VALUES.length) break;
    }
    expect(values).toEqual(ALL_VALUES);
    await produce(wire, 'orders', compressedBatch('gzip'));
    expect((await fetched(wire)).map(codecIn)).toEqual([1, 2, 3, 4, 0]);
  });

  test('streams that are added later, and erasing once there is space', async () => {
    const { client, log } = await filledNode({ streams: { eraseMs: 60_000 } });
    const streamOf = (name: string) => client.topic('orders', utf8).stream(name);
    expect(await valuesIn(client)).toEqual(ALL_VALUES);
    await client.admin.enableStreams('orders');
    const records = await listOf(streamOf('user1').read({ follow: false }));
    expect(valuesOf(records)).toEqual(ALL_VALUES.filter((_, at) => at % 3 === 1));

    const spare = vi.spyOn(DiskHealth.prototype, 'spareBytes', 'get').mockReturnValue(1_000);
    onTestFinished(() => spare.mockRestore());
    await streamOf('user1').delete();
    await new Promise((resolve) => setTimeout(resolve, 60_000));
    expect(await streamOf('user1').info()).toMatchObject({ erased: false });
    expect(log()).toContain('free some space');
    spare.mockRestore();
    await eventually(async () => (await streamOf('user1').info()).erased, { what: 'the erasure', timeoutMs: 90_000 });
    expect(await valuesIn(client)).toEqual(ALL_VALUES.filter((_, at) => at % 3 !== 1));
  });

  test('compaction that is turned on later', async () => {
    const { client } = await filledNode();
    await client.admin.snapshot('orders', 0);
    await client.admin.setCompaction('orders', {});
    await eventually(async () => (await valuesIn(client)).length === 3, { what: 'the compaction' });
    expect(await valuesIn(client)).toEqual(VALUES.slice(-3));
  });

  test('a mirror', async () => {
    await using source = new Region((await filledNode()).broker as unknown as TestBroker);
    await using target = await Region.start();
    await using _ = new Mirror(source, target);
    await eventually(async () => (await target.values('orders')).length === ALL_VALUES.length, { what: 'the copy' });
    expect(await target.values('orders')).toEqual(ALL_VALUES);
  });

  test.for([[], ['--without-majority']])('a backup %j', async (flags) => {
    const [{ url }, file] = [await filledNode(), join(await tempDir(), 'backup')];
    await using target = await Region.start();
    await logdriveOk(['snapshot', 'save', file, '-s', url, ...flags]);
    await logdriveOk(['snapshot', 'restore', file, '-s', target.url]);
    expect(await target.values('orders')).toEqual(ALL_VALUES);
  });

  test('a restarted node, after packing and the wal commands', async () => {
    const dataDir = await tempDir();
    const { broker, client, url } = await filledNode({ storage: 'disk', dataDir, wal: { packAfterMs: 0 } });
    await client.admin.snapshot('orders', 0);
    const metrics = async () => (await fetch(`http://${new URL(url).host}/metrics`)).text();
    await eventually(async () => /packed_segments_total\S* 1/.test(await metrics()), { what: 'packing' });
    await broker.stop();
    const wal = async (...words: string[]) => `${(await logdriveOk(['wal', ...words, dataDir])).stdout}`;
    expect(await wal('dump')).toMatch(new RegExp(`payloadBytes\\W+${batchOf(RECORDS).length}`));
    await wal('diff', dataDir);
    for (const command of ['inspect', 'repair']) {
      await wal(command);
      await wal('verify');
      const restarted = await createBroker({ dataDir, listen: false, log: { level: 'silent' } });
      await restarted.ready();
      expect(await valuesIn(restarted.client()).finally(() => restarted.stop())).toEqual(ALL_VALUES);
    }
  });
});
