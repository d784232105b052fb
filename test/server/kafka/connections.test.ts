/** What a connection may send and use, and how it ends. */
// @module-tag slow
import { once } from 'node:events';
import net from 'node:net';
import { gzipSync } from 'node:zlib';
import { expect, onTestFinished, test, vi } from 'vitest';
import { parseAddress } from '../../../src/config/config.ts';
import { UNKNOWN_CALLER_MS } from '../../../src/protocol/index.ts';
import { CODES } from '../../../src/server/kafka/wire/errors.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { connectTo, joinAlone, startNode } from './support/connect.ts';
import { batchOf, fetchFrom, fetchRequest, joinRequest, produce, produceRequest } from './support/requests.ts';
import { Disconnected, encodeRequest, int, sized } from './support/wire.ts';

const headerOf = (key: number, version: number) => Buffer.concat([int(key, 2), int(version, 2), int(1), int(0, 2)]);
const sleep = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));

/** KafkaJS tries its next address only after a reset. */
async function expectReset(address: string): Promise<void> {
  await expect(once(net.connect(parseAddress(address)).resume(), 'close')).rejects.toThrow('ECONNRESET');
}

test.each([
  ['uses HTTP', Buffer.from('GET / HTTP/1.1\r\n')],
  ['a PROXY header', Buffer.from('PROXY TCP4 127.0.0.1 127.0.0.1 1 2\r\n')],
  ['a PROXY header', Buffer.from('\r\n\r\n\0\r\nQUIT\n')],
  ['uses TLS', Buffer.of(0x16, 3, 1, 2)],
  ['not 2147483647', int(2 ** 31 - 1)],
  ['not 104857601', int((100 << 20) + 1)],
  ['not -1', int(-1)],
  ['cut short', sized(encodeRequest('Fetch', fetchRequest('orders', 0), 4).subarray(0, -1))],
  ['more than 50000 items', sized(Buffer.concat([headerOf(3, 1), int(2 ** 31 - 1)]))],
  ['more than 32767 bytes', sized(Buffer.concat([headerOf(10, 0), int(20_000, 2), Buffer.alloc(20_000, 0xff)]))],
  ['lacks the Kafka API CreateAcls', sized(headerOf(30, 1))],
  ['lacks the Kafka API with key 999', sized(headerOf(999, 0))],
  ['versions 4 to 17 of Fetch, not 3', sized(headerOf(1, 3))],
])('a connection is closed at once, and the log says "%s"', async (reason, bytes) => {
  const { connect, log } = await startNode();
  const [wire, startMs] = [await connect(), Date.now()];
  wire.write(bytes);
  await wire.closed;
  expect(Date.now() - startMs).toBeLessThan(100);
  expect(log()).toContain(reason);
});

test('a newer version of ApiVersions gets version 0, with an error and a list that has Produce 0', async () => {
  const response = await (await (await startNode()).connect()).exchange(headerOf(18, 99));
  expect(response.readInt16BE(4)).toBe(CODES.UNSUPPORTED_VERSION);
  expect(response).toHaveLength(10 + 6 * response.readInt32BE(6));
  expect([...response.subarray(10, 14)]).toEqual([0, 0, 0, 0]);
});

const STICKY_MEMBER = { memberId: 'a', memberEpoch: 1, serverAssignor: 'sticky' };

test.each([
  ['InitProducerId', { transactionalId: 't' }, 'no Kafka transactions', 'TRANSACTIONAL_ID_AUTHORIZATION_FAILED'],
  ['FindCoordinator', { key: 't', keyType: 1 }, 'no Kafka transactions', 'TRANSACTIONAL_ID_AUTHORIZATION_FAILED'],
  ['ConsumerGroupHeartbeat', STICKY_MEMBER, 'group.remote.assignor', 'UNSUPPORTED_ASSIGNOR'],
] as const)('%s with %j fails by name, and is counted', async (api, request, reason, error) => {
  const { connect, log, broker } = await startNode();
  expect(await (await connect()).ask(api, request, 1)).toMatchObject({ errorCode: CODES[error] });
  expect(log()).toContain(reason);
  expect(await broker.metrics()).toMatch(new RegExp(`logdrive_kafka_errors_total.api="${api}",error="${error}".* 1\n`));
});

test('requests that stay incomplete share the memory limit of the node', async () => {
  const { connect, log } = await startNode();
  const part = Buffer.concat([int(16 << 20), Buffer.alloc(15 << 20)]);
  const wires = await Promise.all(Array.from({ length: 19 }, () => connect()));
  for (const wire of wires) wire.write(part);
  await sleep(5_000);
  expect(wires.filter(({ isClosed }) => isClosed)).toHaveLength(2);
  expect(log()).toContain('reached their memory limit');
});

test('both ports share limits.connectionsMax', async () => {
  const { connect, broker, log } = await startNode({ listen: '127.0.0.1:0', limits: { connectionsMax: 2 } });
  for (const _ of [1, 2]) await (await connect()).ask('ApiVersions');
  await expectReset(broker.kafkaAddress!);
  expect(log()).toContain('limits.connectionsMax');
  expect((await fetch(new URL('/v1/topics', broker.url!.replace('ws:', 'http:')))).status).toBe(503);
});

test('before its login, a connection has little time and memory', async () => {
  const { connect, connectAs } = await startNode({ auth: { anonymous: 'no' } });
  const [known, idle, large] = [await connectAs('root', { admin: true }), await connect(), await connect()];
  large.write(Buffer.concat([int(1 << 20), Buffer.alloc(20_000)]));
  await sleep(UNKNOWN_CALLER_MS - 500);
  await idle.ask('ApiVersions');
  expect(large.isClosed).toBe(true);
  await sleep(1_500);
  expect([known.isClosed, idle.isClosed]).toEqual([false, true]);
});

test.each(['appendBytesPerSecond', 'readBytesPerSecond', 'requestsPerSecond'])(
  '%s slows a client that ignores its throttle time',
  async (rate) => {
    const { connectAs } = await startNode();
    const batch = batchOf(['x'.repeat(1_000)]);
    const wire = await connectAs('root', {
      admin: true,
      quota: { [rate]: rate === 'requestsPerSecond' ? 2 : batch.length },
    });
    const startMs = Date.now();
    let throttleMs = 0;
    for (let offset = 0; offset < 10; offset++) {
      const sent = await wire.ask('Produce', produceRequest('orders', batch));
      const read = await wire.ask('Fetch', fetchRequest('orders', offset));
      expect(read.responses[0].partitions[0].records).toHaveLength(batch.length);
      throttleMs = Math.max(sent.throttleTimeMs, read.throttleTimeMs);
    }
    expect(Math.floor((Date.now() - startMs) / 1_000)).toBe(7);
    expect(throttleMs).toBeGreaterThan(400);
  },
);

test('connections that share a quota are delayed and never refused, which would reorder their batches', async () => {
  const { connectAs } = await startNode();
  const batch = batchOf(['x'.repeat(3_000)]);
  const wires = [];
  for (const _ of [1, 2, 3])
    wires.push(await connectAs('root', { admin: true, quota: { appendBytesPerSecond: 1_000 } }));
  const startMs = Date.now();
  const responses = await Promise.all(wires.flatMap((wire) => [1, 2, 3, 4].map(() => produce(wire, 'orders', batch))));
  expect(responses.filter(({ errorCode }) => errorCode !== 0)).toEqual([]);
  expect(Date.now() - startMs).toBeGreaterThan(24_000);
});

test('a quota delays the next request, and not the rest of the present one', async () => {
  const wire = await (await startNode()).connectAs('root', { admin: true, quota: { appendBytesPerSecond: 100 } });
  const partitionData = Array(3).fill({ records: batchOf(['x'.repeat(3_000)]) });
  const startMs = Date.now();
  const { throttleTimeMs } = await wire.ask('Produce', { acks: -1, topicData: [{ name: 'orders', partitionData }] });
  expect([Date.now() - startMs < 1_000, throttleTimeMs > 80_000]).toEqual([true, true]);
});

test("a burst from many connections waits instead of exceeding the partition's limit", async () => {
  await using broker = await testBroker({ nodes: 3, kafka: true });
  const { partitions } = await broker.client().admin.createTopic({ name: 'orders' });
  const address = broker.kafkaAddress!.split(',')[Number(partitions[0]!.leader!.slice(1)) - 1]!;
  const wires = await Promise.all(Array.from({ length: 10 }, () => connectTo(address)));
  const batch = batchOf(['x'.repeat(1_000_000)], { attributes: 1, transform: gzipSync });
  const responses = await Promise.all(
    wires.flatMap((wire) => [1, 2, 3, 4, 5].map(() => produce(wire, 'orders', batch))),
  );
  expect(responses.filter(({ errorCode }) => errorCode !== 0)).toEqual([]);
});

test('a connection that has closed begins no append that its client would repeat', async () => {
  const { connect } = await startNode();
  const wire = await connect();
  wire.write(sized(encodeRequest('Fetch', { ...fetchRequest('orders', 0), maxWaitMs: 30_000 }, 4)));
  for (const acks of [0, -1]) {
    wire.write(sized(encodeRequest('Produce', { ...produceRequest('orders', batchOf(['a'])), acks }, 7)));
  }
  await sleep(100);
  wire.close();
  await sleep(1_000);
  expect(await produce(await connect(), 'orders', batchOf(['b']))).toMatchObject({ baseOffset: 1 });
});

test('a node that is short of memory sheds appends with a retriable error, and still serves groups', async () => {
  const limit = vi.spyOn(process, 'constrainedMemory').mockReturnValue(1);
  onTestFinished(() => limit.mockRestore());
  const wire = await (await startNode()).connect();
  await sleep(6_000);
  expect(await produce(wire, 'orders', batchOf(['a']))).toMatchObject({ errorCode: CODES.NOT_ENOUGH_REPLICAS });
  await joinAlone(wire, 'g', 'orders');
});

test('a drain answers the requests in progress, and then closes', async () => {
  const { connect, broker } = await startNode();
  const wires = await Promise.all([connect(), connect(), connect()]);
  await joinAlone(wires[0], 'g', 'orders');
  const waits = [
    fetchFrom(wires[0], 'orders', 0, { maxWaitMs: 30_000 }),
    wires[1].ask('JoinGroup', joinRequest('g', [])),
  ];
  await sleep(100);
  const startMs = Date.now();
  await Promise.all([broker.drain(), ...wires.map(({ closed }) => closed)]);
  expect(await Promise.all(waits)).toMatchObject([{ errorCode: 0 }, { errorCode: CODES.NOT_COORDINATOR }]);
  expect(Date.now() - startMs).toBeLessThan(500);
});

test('a node without a majority sends clients elsewhere, and lists no groups', async () => {
  await using broker = await testBroker({ nodes: 3, kafka: true });
  const wire = await connectTo(broker.kafkaAddress!.split(',')[0]!);
  await wire.ask('Metadata', { topics: [{ name: 'orders' }] });
  await wire.ask('FindCoordinator', { key: 'g' }, 3);
  for (const node of ['n2', 'n3']) await broker.kill(node);
  await sleep(5_000);
  expect(await produce(wire, 'orders', batchOf(['a']))).toMatchObject({ errorCode: CODES.NOT_LEADER_OR_FOLLOWER });
  expect(await wire.ask('ListGroups')).toMatchObject({ errorCode: CODES.COORDINATOR_LOAD_IN_PROGRESS });
  await expect(wire.ask('Metadata')).rejects.toThrow(Disconnected);
  await expectReset(broker.kafkaAddress!.split(',')[0]!);
});

test.each([
  [{ listen: '0.0.0.0:0', advertise: 'a:1' }, 'kafka.listen: 0.0.0.0 can be reached from other machines'],
  [{ advertise: '0.0.0.0:1' }, 'not a wildcard'],
  [{ listen: '127.0.0.1:70000' }, 'above 65535'],
])('the settings %j are refused', async (kafka, reason) => {
  await expect(startNode({ kafka })).rejects.toThrow(reason);
});
