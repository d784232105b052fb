/** HTTP/2 on the client port: as many event streams as a page likes over one connection, with the rules of HTTP/1.1. */
// @module-tag slow
import { once } from 'node:events';
import {
  type ClientHttp2Session,
  type ClientHttp2Stream,
  connect,
  constants,
  type OutgoingHttpHeaders,
} from 'node:http2';
import { afterAll, afterEach, beforeAll, expect, test, vi } from 'vitest';
import { createBroker } from '../../../src/index.ts';
import type { NodeServer } from '../../../src/server/index.ts';
import { PrometheusMetrics } from '../../../src/server/prometheus.ts';
import { type TestCertificates, testCertificates } from '../../support/certificates.ts';
import { eventually } from '../../support/eventually.ts';
import { closeAll, closeLater } from '../support/closing.ts';
import { openNode } from '../support/real-node.ts';
import { dismisserOf, openListener } from '../support/test-listener.ts';
import { realWorld } from '../support/world.ts';

let made: TestCertificates;

beforeAll(async () => {
  made = await testCertificates({ n1: '127.0.0.1' });
});
afterAll(() => made[Symbol.asyncDispose]());
afterEach(closeAll);

const RECORDS = '/v1/topics/orders/records';
const JSON_BODY = { 'content-type': 'application/json' };

interface Answer {
  readonly stream: ClientHttp2Stream;
  headers: Record<string, unknown> | undefined;
  text: string;
  isOver: boolean;
}

function dial(node: Pick<NodeServer, 'httpUrl'>): ClientHttp2Session {
  const session = connect(node.httpUrl!, { ca: made.ca, maxSendHeaderBlockLength: 1024 * 1024 });
  session.on('error', () => undefined);
  closeLater(() => session.destroy());
  return session;
}

/** @param request Such as `GET /v1/topics`. */
function send(session: ClientHttp2Session, request: string, headers: OutgoingHttpHeaders = {}, body?: string): Answer {
  const [method, path] = request.split(' ');
  const stream = session.request({ ':method': method, ':path': path, ...headers }, { endStream: body === undefined });
  const answer: Answer = { stream, headers: undefined, text: '', isOver: false };
  stream.setEncoding('utf8');
  stream.on('response', (received) => {
    answer.headers = received;
  });
  stream.on('data', (text) => {
    answer.text += text;
  });
  stream.on('error', () => undefined);
  stream.on('close', () => {
    answer.isOver = true;
  });
  if (body !== undefined) stream.end(body);
  return answer;
}

async function call(...request: Parameters<typeof send>): Promise<Answer> {
  const answer = send(...request);
  await eventually(() => answer.isOver, { what: `the answer to ${request[1]}` });
  return answer;
}

const statusOf = ({ headers }: Answer): unknown => headers?.[':status'];

async function connectionsOf(session: ClientHttp2Session): Promise<string | undefined> {
  const { text } = await call(session, 'GET /metrics');
  return /^logdrive_connections\{.*face="http".*\} (\d+)$/m.exec(text)?.[1];
}

const open = (): Promise<NodeServer> => openNode({ tls: { dir: made.dirOf('n1') }, insecure: true });

test('eight event streams and a request share a connection', async () => {
  const session = dial(await open());
  expect(statusOf(await call(session, 'POST /v1/topics', JSON_BODY, '{"name":"orders"}'))).toBe(201);
  const streams = Array.from({ length: 8 }, () => send(session, `GET ${RECORDS}`, { accept: 'text/event-stream' }));
  await eventually(() => streams.every(({ headers }) => headers !== undefined), { what: 'all event streams' });
  expect(streams.map(statusOf)).toEqual(streams.map(() => 200));
  expect(statusOf(await call(session, `POST ${RECORDS}`, {}, 'hello'))).toBe(200);
  await eventually(() => streams.every(({ text }) => text.includes('"hello"')), { what: 'the record in each of them' });
  expect(streams.some(({ isOver }) => isOver)).toBe(false);
});

test('requests have the answers and limits of HTTP/1.1', async () => {
  const session = dial(await open());
  await call(session, 'POST /v1/topics', JSON_BODY, '{"name":"orders"}');
  const value = 'é'.repeat(300_000);
  const appended = await call(session, `POST ${RECORDS}`, JSON_BODY, JSON.stringify({ records: [{ value }] }));
  expect([statusOf(appended), JSON.parse(appended.text)]).toMatchObject([200, { offset: 0 }]);
  const read = await call(session, `GET ${RECORDS}`);
  expect(JSON.parse(read.text).records[0].value).toBe(value);
  expect(read.headers).not.toHaveProperty('connection');
  const head = await call(session, `HEAD ${RECORDS}`);
  expect([statusOf(head), head.text]).toEqual([200, '']);
  expect(statusOf(await call(session, 'GET /nowhere'))).toBe(404);
  expect(statusOf(await call(session, 'DELETE /v1/topics/orders'))).toBe(204);
  const large = await call(session, `POST ${RECORDS}`, {}, 'x'.repeat(10_000_000));
  expect(statusOf(large)).toBe(413);
  const long = { 'x-long': 'x'.repeat(25_000), 'x-longer': 'x'.repeat(26_000) };
  expect(statusOf(await call(session, 'GET /livez', long))).toBe(200);
  expect(statusOf(await call(session, 'GET /livez', { ...long, 'x-more': 'x'.repeat(15_000) }))).not.toBe(200);
  expect(statusOf(await call(session, 'GET /livez'))).toBe(200);
});

test('responses without content arrive', async () => {
  const session = dial(await open());
  await call(session, 'POST /v1/topics', JSON_BODY, '{"name":"orders"}');
  const head = await call(session, 'HEAD /console/');
  const unchanged = await call(session, 'GET /console/', { 'if-none-match': String(head.headers?.etag) });
  const deleted = await call(session, 'DELETE /v1/topics/orders');
  expect([head, unchanged, deleted].map(statusOf)).toEqual([200, 304, 204]);
});

test('a client may send a megabyte of a request in one round trip', async () => {
  const session = dial(await open());
  await call(session, 'GET /livez');
  expect(session.remoteSettings.initialWindowSize).toBeGreaterThanOrEqual(2 ** 20);
  expect(session.state.remoteWindowSize).toBeGreaterThanOrEqual(4 * 2 ** 20);
});

test('large pages that are read slowly do not block other requests of the connection', async () => {
  const session = dial(await open());
  await call(session, 'POST /v1/topics', JSON_BODY, '{"name":"orders"}');
  // JSON spells each of these bytes in six, so a page has 6 MB.
  await call(session, `POST ${RECORDS}`, {}, '\0'.repeat(1_000_000));
  for (let pages = 0; pages < 3; pages++) {
    const page = send(session, `GET ${RECORDS}`);
    page.stream.pause();
    await eventually(() => page.headers !== undefined || page.isOver, { what: 'the start of a page' });
  }
  expect(statusOf(await call(session, 'GET /livez'))).toBe(200);
});

test('a connection counts once toward the quota of its user, however many requests it carries', async () => {
  const broker = await createBroker({
    storage: 'memory',
    listen: '127.0.0.1:0',
    tls: { dir: made.dirOf('n1') },
    log: { level: 'silent' },
  });
  closeLater(() => broker.stop());
  await broker.ready();
  const node = { httpUrl: `https://${new URL(broker.url!).host}` };
  const { admin } = broker.client();
  await admin.createTopic({ name: 'orders' });
  await admin.setUser({ name: 'page', read: ['orders'], quota: { connectionsMax: 1 } });
  const headers = { authorization: `Bearer ${(await admin.createToken('page')).token}` };
  const session = dial(node);
  const streams = Array.from({ length: 6 }, () =>
    send(session, `GET ${RECORDS}`, { ...headers, accept: 'text/event-stream' }),
  );
  await eventually(() => streams.every(({ text }) => text !== ''), { what: 'all event streams' });
  expect(streams.filter(({ text }) => text.includes('OVERLOADED'))).toEqual([]);
  expect(statusOf(await call(dial(node), `GET ${RECORDS}`, headers))).toBe(429);
  session.destroy();
  const next = dial(node);
  await eventually(async () => statusOf(await call(next, `GET ${RECORDS}`, headers)) === 200, { what: 'a free slot' });
});

test('a body of unknown length belongs to its request, whatever the method', async () => {
  const session = dial(await open());
  await call(session, 'POST /v1/topics', JSON_BODY, '{"name":"orders"}');
  expect(statusOf(await call(session, 'GET /livez', {}, 'x'.repeat(100_000)))).toBe(200);
  expect(statusOf(await call(session, 'DELETE /v1/topics/orders', JSON_BODY, '{}'))).toBe(204);
});

test('aborted requests leak nothing', async () => {
  const node = await openNode({ tls: { dir: made.dirOf('n1') }, insecure: true, limits: { connectionsMax: 64 } });
  const watching = dial(node);
  const count = () => connectionsOf(watching);
  expect(await count()).toBe('1');
  const session = dial(node);
  await call(session, 'GET /livez');
  for (let at = 0; at < 60; at++) {
    const stream = session.request({ ':method': 'POST', ':path': RECORDS });
    stream.on('error', () => undefined);
    stream.write('x');
    // At once, a moment later, or with the whole connection.
    if (at % 3 === 0) setImmediate(() => stream.close(constants.NGHTTP2_CANCEL));
    if (at % 3 === 1) setTimeout(() => stream.close(constants.NGHTTP2_CANCEL), 1);
  }
  await call(session, 'GET /livez');
  expect(await count()).toBe('2');
  session.destroy();
  await eventually(async () => (await count()) === '1', { what: 'the end of the connection' });
  // Requests that were left over would count toward the limit of 64.
  await call(watching, 'POST /v1/topics', JSON_BODY, '{"name":"orders"}');
  const streams = Array.from({ length: 60 }, () => send(watching, `GET ${RECORDS}`, { accept: 'text/event-stream' }));
  await eventually(() => streams.every((one) => statusOf(one) === 200), { what: 'all event streams' });
});

test.each(['request', 'connection'])(
  'a part of a body is not appended when its client gives up the %s',
  async (what) => {
    const node = await open();
    const watching = dial(node);
    await call(watching, 'POST /v1/topics', JSON_BODY, '{"name":"orders"}');
    const session = dial(node);
    const given = new AbortController();
    const stream = session.request({ ':method': 'POST', ':path': RECORDS }, { signal: given.signal });
    stream.on('error', () => undefined);
    stream.write('a pa');
    await call(session, 'GET /livez');
    if (what === 'request') {
      given.abort();
      await call(session, 'GET /livez');
    } else {
      session.destroy();
      await eventually(async () => (await connectionsOf(watching)) === '1', { what: 'the end of the connection' });
    }
    const next = await call(watching, `POST ${RECORDS}`, {}, 'whole');
    expect(JSON.parse(next.text)).toMatchObject({ offset: 0 });
  },
);

test('a caller without a token is refused, and its connection ends after seconds of silence', async () => {
  const add = vi.spyOn(PrometheusMetrics.prototype, 'add');
  closeLater(() => add.mockRestore());
  const node = await openNode({ tls: { dir: made.dirOf('n1') } });
  const session = dial(node);
  const closed = new Promise((resolve) => session.once('close', resolve));
  expect(statusOf(await call(session, 'GET /v1/topics'))).toBe(401);
  await closed;
  // The idle timeout would close it too, ten minutes later, but counts no refusal.
  expect(add).toHaveBeenCalledWith('logdrive_connections_refused_total', 1, { face: 'http' });
});

test('a draining node answers requests in flight, and sends its clients elsewhere', async () => {
  const node = await open();
  const session = dial(node);
  await call(session, 'POST /v1/topics', JSON_BODY, '{"name":"orders"}');
  const stream = session.request({ ':method': 'POST', ':path': RECORDS });
  stream.write('hel');
  await call(session, 'GET /livez');
  const response = once(stream, 'response');
  const goAway = once(session, 'goaway');
  const drained = node.drain();
  expect((await goAway)[0]).toBe(constants.NGHTTP2_NO_ERROR);
  stream.end('lo');
  expect((await response)[0][':status']).toBe(200);
  stream.resume();
  await drained;
  await eventually(() => session.destroyed, { what: 'the end of the connection' });
  const later = dial(node);
  expect(statusOf(await call(later, 'GET /livez'))).toBe(200);
  await eventually(() => later.closed, { what: 'the end of the next connection' });
});

test('a node that is cut off sends a client elsewhere once it finds no records', async () => {
  const listener = await openListener(realWorld().env, { tlsDir: made.dirOf('n1') });
  const session = dial({ httpUrl: listener.url });
  closeLater(() => listener.close());
  const goAway = once(session, 'goaway');
  const dismiss = dismisserOf(listener);
  await call(session, 'GET /livez');
  dismiss();
  for (const request of ['GET /livez', 'GET /v1/topics']) expect(statusOf(await call(session, request))).toBe(200);
  expect(session.closed).toBe(false);
  listener.broker.addTopic('orders');
  await call(session, `GET ${RECORDS}`);
  expect((await goAway)[0]).toBe(constants.NGHTTP2_NO_ERROR);
});
