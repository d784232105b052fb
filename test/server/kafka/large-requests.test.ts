/** Requests of up to 100 MiB wait for memory and for their quota, and hold up no other client. */
// @module-tag slow
import { gzipSync } from 'node:zlib';
import { expect, onTestFinished, test, vi } from 'vitest';
import { Produce } from '../../../src/broker/appends/produce.ts';
import { LogError } from '../../../src/protocol/index.ts';
import { CODES } from '../../../src/server/kafka/wire/errors.ts';
import { type KafkaNode, startNode } from './support/connect.ts';
import { batchOf, fetchFrom, produce, produceRequest } from './support/requests.ts';
import { Disconnected, encodeRequest, int, type Message, sized, type Wire } from './support/wire.ts';

const MiB = 1 << 20;
const PLAIN = batchOf(['x'.repeat(1_000_000)]);
const COMPRESSED = batchOf(['x'.repeat(1_000_000)], { attributes: 1, transform: gzipSync });
const QUOTA = { admin: true, quota: { appendBytesPerSecond: MiB } };

const sleep = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));
const connectMany = (node: KafkaNode, length: number) => Promise.all(Array.from({ length }, () => node.connect()));
const tailOf = async ({ client }: KafkaNode) => (await client.admin.describeTopic('orders')).partitions[0]!.tail;

/** Sends the batches in one request, and expects them to be stored in order. @returns how long that took. */
async function timeProduce(wire: Wire, count: number, records: Buffer = PLAIN): Promise<number> {
  const startMs = Date.now();
  const topicData = [{ name: 'orders', partitionData: Array(count).fill({ records }) }];
  const { responses } = await wire.ask('Produce', { acks: -1, timeoutMs: 30_000, topicData });
  const offsets: number[] = responses[0].partitionResponses.map(({ baseOffset }: Message) => baseOffset);
  expect(offsets.filter((offset, at) => offset > (offsets[at - 1] ?? -1))).toHaveLength(count);
  return Date.now() - startMs;
}

test('forty unfinished requests of 100 MiB are read one at a time, while other clients are served', async () => {
  const node = await startNode();
  const [consumer, producer, stalled] = [await node.connect(), await node.connect(), await connectMany(node, 40)];
  const fetched = fetchFrom(consumer, 'orders', 0, { maxWaitMs: 30_000 });
  const part = Buffer.concat([int(100 * MiB), Buffer.alloc(8 * MiB)]);
  for (const wire of stalled) wire.write(part);
  await sleep(12_000);
  expect(stalled.filter(({ isClosed }) => isClosed)).toHaveLength(2);
  expect(node.log()).toContain('arrived too slowly');
  expect(await timeProduce(producer, 2)).toBeLessThan(200);
  expect(await fetched).toMatchObject({ offsets: [0] });
  expect(await timeProduce(producer, 24)).toBeLessThan(12_000);
  expect(node.log()).not.toContain('memory limit');
});

test('a large request keeps its reservation while it arrives or nobody waits, and returns it at once', async () => {
  const node = await startNode();
  const [slow, other] = [await node.connect(), await node.connect()];
  await timeProduce(other, 17);
  slow.write(Buffer.concat([int(100 * MiB), Buffer.alloc(MiB)]));
  await sleep(100);
  const waited = timeProduce(other, 17);
  for (let count = 0; count < 4; count++) {
    slow.write(Buffer.alloc(MiB));
    await sleep(3_000);
  }
  expect(slow.isClosed).toBe(false);
  slow.close();
  expect(Math.floor((await waited) / 1_000)).toBe(12);
  other.write(Buffer.concat([int(100 * MiB), Buffer.alloc(MiB)]));
  await sleep(20_000);
  expect(other.isClosed).toBe(false);
});

test('stalled senders of ordinary requests give way, and stay connected', async () => {
  const node = await startNode();
  const stalled = await connectMany(node, 12);
  for (const wire of stalled) wire.write(Buffer.concat([int(16 * MiB), Buffer.alloc(100_000)]));
  await sleep(100);
  expect(await timeProduce(await node.connect(), 3)).toBeLessThan(1_000);
  expect(stalled.filter(({ isClosed }) => isClosed)).toEqual([]);
});

test('a few senders on slow links delay no small request, and others only briefly', async () => {
  const node = await startNode();
  const [producer, slow] = [await node.connect(), await connectMany(node, 6)];
  const sent = slow.map(async (wire) => {
    wire.write(int(16 * MiB));
    for (let count = 0; count < 15; count++) {
      wire.write(Buffer.alloc(MiB));
      await sleep(400);
    }
  });
  await sleep(100);
  const [smallMs, mediumMs] = await Promise.all([timeProduce(producer, 1), timeProduce(await node.connect(), 3)]);
  await Promise.all(sent);
  expect.soft(smallMs).toBeLessThan(200);
  expect(mediumMs).toBeLessThan(1_000);
});

test('producers that together exceed the memory for requests are paused, and not disconnected', async () => {
  const node = await startNode();
  const wires = await connectMany(node, 320);
  const request = sized(encodeRequest('Produce', { ...produceRequest('orders', PLAIN), acks: 0 }, 7));
  for (const wire of wires) wire.write(request);
  await Promise.all(wires.map((wire) => wire.ask('ApiVersions')));
  expect(await tailOf(node)).toBe(320);
});

test.each([
  { producers: 80, batches: 1, version: 7 },
  { producers: 6, batches: 12, version: 12 },
])('a stuck topic with $producers producers holds up no other topic', async ({ producers, batches, version }) => {
  const node = await startNode();
  await node.client.admin.createTopic({ name: 'stuck' });
  const [other, wires] = [await node.connect(), await connectMany(node, producers)];
  const recovered = sleep(8_000);
  const stuck = vi.spyOn(Produce.prototype, 'append').mockImplementation(async () => {
    await recovered;
    throw new LogError('TIMEOUT');
  });
  onTestFinished(() => stuck.mockRestore());
  const send = (wire: Wire, name: string) => {
    const topicData = [{ name, partitionData: Array(batches).fill({ records: PLAIN }) }];
    return wire.ask('Produce', { acks: -1, topicData }, version);
  };
  const answers = wires.map((wire) => send(wire, 'stuck'));
  await sleep(1_000);
  stuck.mockRestore();
  const startMs = Date.now();
  for (let count = 0; count < 2; count++) await send(other, 'orders');
  expect.soft(Date.now() - startMs).toBeLessThan(1_000);
  expect(await tailOf(node)).toBe(2 * batches);
  await Promise.all(answers);
});

test('only many batches may make a request large', async () => {
  const { connect, log } = await startNode();
  const wire = await connect();
  expect(await produce(wire, 'orders', Buffer.alloc(17 * MiB))).toMatchObject({ errorCode: CODES.MESSAGE_TOO_LARGE });
  const topics = Array(600).fill({ name: 'x'.repeat(30_000) });
  await expect(wire.ask('Metadata', { topics })).rejects.toThrow(Disconnected);
  expect(log()).toContain('bytes besides records');
});

test('a quota leaves no pipelined request half stored, which its client would repeat after a timeout', async () => {
  const node = await startNode();
  const wire = await node.connectAs('root', QUOTA);
  const tookMs = Promise.all([timeProduce(wire, 20, COMPRESSED), timeProduce(wire, 20, COMPRESSED)]);
  await sleep(10_000);
  expect.soft(await tailOf(node)).toBe(20);
  expect(Math.max(...(await tookMs))).toBeLessThan(20_000);
});

test('a compressed request overdraws its quota by no more than an uncompressed one can', async () => {
  const node = await startNode();
  const tookMs = timeProduce(await node.connectAs('root', QUOTA), 115, COMPRESSED);
  await sleep(60_000);
  expect(await tailOf(node)).toBe(105);
  expect(await tookMs).toBeGreaterThan(100_000);
});
