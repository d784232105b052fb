/**
 * Whatever a client asks of a node, sensible or not, it is answered once, and never with a defect. A real node in
 * memory.
 */
// @module-tag slow
import { connect } from 'node:net';
import { gzipSync } from 'node:zlib';
import { afterAll, expect, test } from 'vitest';
import { configOf } from '../../src/config/config.ts';
import {
  crc32cPortable,
  decodeFrame,
  encodeFrame,
  encodeRecordBatch,
  type Message,
  type RequestBody,
} from '../../src/protocol/index.ts';
import { writeBatchHeader } from '../../src/protocol/record-batch.ts';
import { type NodeServer, startServer } from '../../src/server/index.ts';
import { randomBelow, SEED } from '../protocol/support/fuzz.ts';
import { amount } from '../support/amount.ts';
import { closeAll, closeLater } from './support/closing.ts';
import { HELLO } from './support/session-client.ts';
import { MemoryLogger, until } from './support/world.ts';

afterAll(closeAll);

async function nodeWith(logger: MemoryLogger): Promise<NodeServer> {
  const config = configOf({ listen: '127.0.0.1:0', dataDir: 'memory', storage: 'memory', bootstrap: true });
  const server = await startServer(config, { logger });
  closeLater(() => server.stop());
  await server.ready();
  return server;
}

const ROUNDS = amount(1, 20);
const below = randomBelow(SEED);
const pick = <T>(...from: readonly T[]): T => from[below(from.length)] as T;
const maybe = <T>(value: T): T | undefined => (below(3) === 0 ? value : undefined);
const number = (): number => pick(0, 0, 1, 2, 3, 100, 2 ** 32 - 1, 2 ** 32, 2 ** 52, 2 ** 53 - 1);
const name = (): string =>
  pick('a', 'a', 'a', 'a', 'a', 'b', 'x'.repeat(201), '.', '__proto__', 'é', 'n1', 'n2', '127.0.0.1:1');
const topic = () => (below(4) === 0 ? { id: 1 + below(6) } : { name: name() });
const partition = (): number => pick(0, 0, 0, 0, 0, 1, 2 ** 32 - 1);
const start = () =>
  pick(
    { kind: 'earliest' as const },
    { kind: 'latest' as const },
    { kind: 'offset' as const, offset: number() },
    { kind: 'last' as const, count: number() },
    { kind: 'timestamp' as const, timestampMs: number() },
  );
const where = () => ({
  topic: topic(),
  partition: partition(),
  level: pick('any' as const, 'any' as const, 'linearizable' as const, 'atLeast' as const, 'lease' as const),
  token: maybe({ topicId: number(), partition: partition(), offset: number(), term: number() }),
});
const retention = () => ({
  maxBytes: maybe(number() || 1),
  maxAgeMs: maybe(1 + below(9)),
  maxRecords: maybe(1 + below(9)),
});

function operation(name: string, fields: object): RequestBody {
  return { kind: 'operation', name, fields: fields as Readonly<Record<string, unknown>> };
}

function request(): RequestBody {
  const made = pick<() => RequestBody>(
    () => operation(pick('describeTopic', 'describeTopic', 'describeTopic', 'deleteTopic'), { topic: name() }),
    () => operation(pick('listTopics', 'cluster'), {}),
    () =>
      operation('createTopic', {
        name: name(),
        partitions: below(3),
        retention: retention(),
        compaction: maybe({ tombstoneRetentionMs: 1 }),
        firstOffsets: maybe([number()]),
      }),
    () => operation('setRetention', { topic: name(), ...retention() }),
    () => ({ kind: 'read', ...where(), start: start(), bytesMax: number(), waitMs: below(2) }),
    () => ({ kind: 'tail', ...where() }),
    () => operation('transferLeader', { topic: name(), partition: partition(), to: name() }),
    () => operation('trim', { topic: name(), partition: partition(), before: number() }),
    () => operation('takeSnapshot', { topic: name(), partition: partition() }),
    () => operation('addNode', { id: name(), peerAddress: name() }),
    () => operation('removeNode', { node: name() }),
    () => operation('replaceNode', { node: name(), by: name(), peerAddress: maybe(name()) }),
    // Input from a later version, or from none.
    () => ({ kind: 'operation', name: pick('setQuota', '__proto__', ''), fields: {} }),
    () => ({
      kind: 'operation',
      name: 'trim',
      fields: { [name()]: pick<unknown>(null, '1', [], {}, -1) },
    }),
  );
  return made();
}

/** A batch with a good checksum around records that may be none. */
function batch(): Uint8Array {
  const records = Array.from({ length: 1 + below(3) }, () => ({
    key: maybe(Buffer.from(name())),
    value: Buffer.alloc(below(9)),
  }));
  const bytes = encodeRecordBatch(records, { nowMs: 5, crc32c: crc32cPortable });
  if (below(3) > 0) return bytes;
  bytes[61 + below(bytes.length - 61)] = below(256);
  const header = { recordCount: 1 + below(3), baseTimestampMs: number(), maxTimestampMs: number() };
  writeBatchHeader(bytes, header, crc32cPortable);
  return bytes;
}

function appending(requestId: number): Message {
  const producer = maybe({ id: pick('00', 'ab').repeat(16), epoch: below(3), sequence: number() });
  return {
    kind: 'append',
    requestId,
    topic: topic(),
    partition: partition(),
    producer,
    redirect: below(2) > 0,
    timeoutMs: undefined,
  };
}

test('is answered once, and with no defect', async () => {
  const logger = new MemoryLogger();
  const server = await nodeWith(logger);
  const socket = server.openInProcess();
  /** What was asked, by request id. */
  const waiting = new Map<number, unknown>();
  const wrong: unknown[] = [];
  socket.onMessage = (bytes) => {
    const message = decodeFrame(bytes, 'server')?.message;
    if (message?.kind === 'welcome' || message === undefined) return;
    const isAnswer = message.kind === 'ack' || message.kind === 'nack' || message.kind === 'response';
    const asked = isAnswer ? waiting.get(message.requestId) : undefined;
    if (!isAnswer || !waiting.delete(message.requestId)) wrong.push(message);
    if (JSON.stringify(message).includes('"INTERNAL"')) wrong.push({ asked, message });
  };
  await new Promise<void>((resolve) => {
    socket.onOpen = resolve;
  });
  socket.send(encodeFrame(0, HELLO));
  for (let id = 1; id < 600 * ROUNDS;) {
    for (let burst = below(10); burst >= 0; burst--, id++) {
      const message = below(2) > 0 ? appending(id) : ({ kind: 'request', requestId: id, body: request() } as const);
      waiting.set(id, message);
      socket.send(encodeFrame(0, message, message.kind === 'append' ? [batch()] : []));
    }
    await until(`answers (seed ${SEED}) to ${JSON.stringify([...waiting.values()])}`, () => waiting.size === 0);
  }
  expect(wrong, `seed ${SEED}`).toEqual([]);
  expect(logger.lines.filter(({ level }) => level === 'error' || level === 'fatal')).toEqual([]);
});

const METHODS = ['GET', 'GET', 'POST', 'POST', 'PUT', 'DELETE', 'HEAD', 'OPTIONS'];
const T = '/v1/topics/t';
const PATHS = [
  ...['/livez', '/console/', '/v1/ws', '/%', '/v1/cluster', '/v1/access/me', '/v1/outboxes/o/records', T],
  ...[`${T}/records`, `${T}/records?deliverAfterMs=9`, `${T}/streams/s`, `${T}/streams/s?close=true`],
  ...[`${T}/queues/q/take`, '/v1/stream/d', '/v1/stream/d?offset=-1', '/v1/stream/d?offset=-1&live=sse'],
];
const HEADERS = [
  ...['Content-Type', 'Content-Type', 'Content-Encoding', 'Content-Encoding', 'Accept', 'Accept-Encoding', 'If-Match'],
  ...['If-None-Match', 'Last-Event-ID', 'Producer-Id', 'Producer-Epoch', 'Producer-Seq', 'Stream-Closed', 'Stream-TTL'],
  ...[
    'Stream-Seq',
    'Stream-Expires-At',
    'Stream-Forked-From',
    'Stream-Fork-Offset',
    'Authorization',
    'Origin',
    'Range',
  ],
  ...['Expect', 'Upgrade', 'Sec-Fetch-Site', 'X-Forwarded-Proto', 'Logdrive-Redirect'],
];
const VALUES = [
  ...['', '0', '1', '-1', '*', 'W/"1", "2"', 'True, true', 'é', ';q=', 'x'.repeat(2_000), '2030-01-01T00:00:00Z'],
  ...['gzip', 'br', 'deflate', 'identity', 'text/event-stream', 'application/json', 'application/x-ndjson; a="b"'],
  ...['/v1/stream/d', '/v1/stream/%', 'Bearer x', 'null', 'http://localhost', '100-continue', 'websocket', 'h2c'],
];
const RECORD = '{"value":"a","key":"k"}';
const BODIES = [
  '',
  'x',
  '{}',
  '[1,2]',
  RECORD,
  `{"records":[${RECORD}]}`,
  gzipSync(RECORD),
  gzipSync('x').subarray(0, 9),
];

/** The beginning of it; '' if the connection ends without one. */
function answerTo(port: number, head: readonly string[], body: string | Uint8Array): Promise<string> {
  return new Promise((resolve) => {
    let text = '';
    const socket = connect(port, '127.0.0.1', () => {
      socket.write(Buffer.from(`${head.join('\r\n')}\r\n\r\n`));
      socket.write(body);
    });
    socket.on('data', (bytes) => {
      text = (text + bytes).replace(/^HTTP\/1.1 100 .*\r\n\r\n/, '');
      // Events have no end.
      if (text !== '') socket.destroy();
    });
    socket.on('error', () => undefined);
    socket.on('close', () => resolve(text));
  });
}

test('has no defect over HTTP, whatever its headers say', async () => {
  const logger = new MemoryLogger();
  const server = await nodeWith(logger);
  const url = server.httpUrl!;
  const port = Number(new URL(url).port);
  await fetch(`${url}/v1/topics`, { method: 'POST', body: '{"name":"t","streams":true}' });
  const wrong: unknown[] = [];
  for (let count = 0; count < 300 * ROUNDS; count++) {
    const body = pick(...BODIES);
    const headers = Array.from({ length: below(5) }, () => `${pick(...HEADERS)}: ${pick(...VALUES)}`);
    const length = `Content-Length: ${Buffer.byteLength(body)}`;
    const head = [`${pick(...METHODS)} ${pick(...PATHS)} HTTP/1.1`, 'Host: localhost', length, ...headers];
    const answer = await answerTo(port, head, body);
    if (!/^HTTP\/1.1 (?!500)/.test(answer)) wrong.push({ head, answer });
  }
  expect(wrong, `seed ${SEED}`).toEqual([]);
  expect(logger.lines.filter(({ level }) => level === 'error' || level === 'fatal')).toEqual([]);
});
