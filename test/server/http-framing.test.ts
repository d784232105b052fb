/** Rules of RFC 9110 and 9112 that only raw sockets can check. */
// @module-tag slow
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { gzipSync } from 'node:zlib';
import { afterEach, describe, expect, test } from 'vitest';
import { testCertificates } from '../support/certificates.ts';
import { closeAll, closeLater } from './support/closing.ts';
import { call, node, openNode, startNode } from './support/real-node.ts';

afterEach(closeAll);

const RECORDS = '/v1/topics/t/records';
const HOST = 'Host: 127.0.0.1\r\n';
const JSON_BODY = 'Content-Type: application/json\r\n';
const CLOSE = 'Connection: close\r\n';

const post = (path: string, body: string, lines = ''): string =>
  `POST ${path} HTTP/1.1\r\n${HOST}${lines}Content-Length: ${body.length}\r\n\r\n${body}`;
const statusesOf = (text: string): number[] => [...text.matchAll(/HTTP\/1\.1 (\d+) /g)].map(([, code]) => Number(code));
const textOf = async (socket: Socket): Promise<string> => Buffer.concat(await socket.toArray()).toString();
const dial = (): Socket => connect(Number(new URL(node.httpUrl!).port), '127.0.0.1');

async function exchange(...parts: readonly (string | Buffer)[]): Promise<string> {
  const socket = dial();
  socket.write(Buffer.concat(parts.map((part) => Buffer.from(part))));
  return await textOf(socket);
}

async function start(): Promise<void> {
  await startNode({ limits: { recordBytesMax: 1_024 } });
  await call('POST /v1/topics', { name: 't' });
}

async function values(): Promise<string[]> {
  const { json } = await call(`GET ${RECORDS}?level=linearizable`);
  return json.records.map(({ value }: { value: string }) => value);
}

describe('a client that closes its sending side', () => {
  const REQUESTS = [post('/v1/topics', '{"name":"new"}', JSON_BODY), `GET /v1/topics HTTP/1.1\r\n${HOST}\r\n`].join('');

  test('gets all responses, and its reads do not wait', async () => {
    await start();
    const read = (query: string): string => `GET ${RECORDS}?${query} HTTP/1.1\r\n${HOST}\r\n`;
    const text = await textOf(
      dial().end(REQUESTS + post(RECORDS, 'hello') + read('level=linearizable') + read('offset=1&waitMs=30000')),
    );
    expect(statusesOf(text)).toEqual([201, 200, 200, 200, 200]);
    expect(text).toContain('"value":"hello"');
  });

  test('is told that it has a lock', async () => {
    await start();
    for (const [lock, body] of Object.entries({ a: '{"owner":"me"}', b: '{"owner":"me","waitMs":1000}' })) {
      const text = await textOf(dial().end(post(`/v1/locks/${lock}`, body, JSON_BODY)));
      expect(text).toMatch(/^HTTP\/1.1 200 .*"token":\d/s);
    }
  });

  test('gets the jobs that are there, and does not wait for others', async () => {
    await start();
    await call('POST /v1/topics/t/queues', { queue: 'q', holdMs: 300_000 });
    const take = (worker: string): Promise<string> => {
      // The FIN arrives while the body is decompressed, and so before the wait would begin.
      const body = gzipSync(JSON.stringify({ worker, waitMs: 30_000 })).toString('latin1');
      const request = post('/v1/topics/t/queues/q/take', body, `${JSON_BODY}Content-Encoding: gzip\r\n`);
      return textOf(dial().end(request, 'latin1'));
    };
    await call(`POST ${RECORDS}`, { records: [{ value: 'job' }] });
    expect(await take('first')).toContain('"value":"job"');
    // If the worker is gone, a wait would lease the next job to nobody.
    expect(await take('second')).toContain('"jobs":[]');
  });

  test('reads and forks a Durable Stream', async () => {
    await start();
    await fetch(`${node.httpUrl}/v1/stream/s`, { method: 'PUT', body: 'hello' });
    const fork = `PUT /v1/stream/f HTTP/1.1\r\n${HOST}Stream-Forked-From: /v1/stream/s\r\n\r\n`;
    const text = await textOf(dial().end(`${fork}GET /v1/stream/f HTTP/1.1\r\n${HOST}\r\n`));
    expect(statusesOf(text)).toEqual([201, 200]);
    expect(text).toMatch(/hello$/);
  });

  test('stores nothing of a body that is cut short', async () => {
    await start();
    const chunked = `POST ${RECORDS} HTTP/1.1\r\n${HOST}Transfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n`;
    const lines = post(RECORDS, '{"value":"a"} \n', 'Content-Type: application/x-ndjson\r\n');
    for (const cut of [post(RECORDS, 'hello').slice(0, -2), chunked, lines.slice(0, -2)]) {
      expect(statusesOf(await textOf(dial().end(cut)))).not.toContain(200);
    }
    expect(await values()).toEqual([]);
  });

  test('gets them over TLS too', async () => {
    const certificates = await testCertificates({ n1: '127.0.0.1' });
    closeLater(() => certificates[Symbol.asyncDispose]() as Promise<void>);
    const { httpUrl } = await openNode({ tls: { dir: certificates.dirOf('n1') }, insecure: true });
    const socket = connectTls(Number(new URL(httpUrl!).port), '127.0.0.1', { ca: certificates.ca });
    await once(socket, 'secureConnect');
    expect(statusesOf(await textOf(socket.end(REQUESTS)))).toEqual([201, 200]);
  });
});

test('a transfer coding is removed, or refused if it is unknown', async () => {
  await start();
  const send = async (lines: string, body: Buffer): Promise<number[]> => {
    const head = `POST ${RECORDS} HTTP/1.1\r\n${HOST}${CLOSE}${lines}\r\n\r\n${body.length.toString(16)}\r\n`;
    return statusesOf(await exchange(head, body, '\r\n0\r\n\r\n'));
  };
  expect(await send('Transfer-Encoding: gzip, chunked', gzipSync('one'))).toEqual([200]);
  expect(await send('Transfer-Encoding: gzip, chunked\r\nContent-Encoding: gzip', gzipSync(gzipSync('two')))).toEqual([
    200,
  ]);
  // These 4 MB decode to nothing, so the limit of the body would never end them.
  const padded = Buffer.concat([...Array(200_000).fill(gzipSync('')), gzipSync('three')]);
  expect(await send('Transfer-Encoding: gzip, chunked\r\nContent-Encoding: gzip', gzipSync(padded))).toEqual([413]);
  expect(await send('Transfer-Encoding: gzip, chunked', Buffer.from('no gzip'))).toEqual([400]);
  expect(await send('Transfer-Encoding: compress, chunked', Buffer.from('x'))).toEqual([501]);
  expect(await values()).toEqual(['one', 'two']);
});

test('HEAD has the Content-Length of GET, or none', async () => {
  await start();
  await fetch(`${node.httpUrl}/v1/stream/s`, { method: 'PUT', body: 'hello' });
  for (const path of ['/v1/stream/s', '/v1/topics/streams/streams/s', RECORDS, '/v1/topics/t', '/livez']) {
    const head = await fetch(node.httpUrl + path, { method: 'HEAD' });
    const { byteLength } = await (await fetch(node.httpUrl + path)).arrayBuffer();
    expect(head.status, path).toBe(200);
    expect([null, String(byteLength)], path).toContain(head.headers.get('content-length'));
  }
});

test('a repeated or malformed Host is refused, also in a request for a WebSocket', async () => {
  await start();
  const upgrade = 'Connection: Upgrade, close\r\nUpgrade: websocket\r\nSec-WebSocket-Protocol: logdrive.v1\r\n';
  for (const host of [`${HOST}host: other.example\r\n`, 'Host: user@127.0.0.1/path\r\n', 'Host: a b\r\n']) {
    for (const [path, lines] of [
      ['/v1/topics', CLOSE],
      ['/v1/ws', upgrade],
    ]) {
      expect(await exchange(`GET ${path} HTTP/1.1\r\n${host}${lines}\r\n`)).toMatch(/^HTTP\/1.1 400 .*Host header/s);
    }
  }
  expect(statusesOf(await exchange(`GET /v1/topics HTTP/1.1\r\nHost: [::1]:4437\r\n${CLOSE}\r\n`))).toEqual([200]);
});

test.each([
  ['an unknown route', post('/nowhere', 'x')],
  ['an unknown expectation', post(RECORDS, 'x', 'Expect: more\r\n')],
  ['a record that is too large', post(RECORDS, 'x'.repeat(2_000))],
])('the requests after %s are appended only if they are answered', async (_name, refused) => {
  await start();
  const [first, ...others] = statusesOf(await exchange(refused, post(RECORDS, 'a'), post(RECORDS, 'b', CLOSE)));
  expect(first).toBeGreaterThanOrEqual(400);
  await call(`POST ${RECORDS}`, { records: [{ value: 'last' }] });
  expect(await values()).toEqual([...['a', 'b'].slice(0, others.length), 'last']);
});

test('a malformed traceparent is ignored', async () => {
  await start();
  for (const traceparent of ['nonsense', `00-${'0'.repeat(32)}-${'b'.repeat(16)}-01`]) {
    await fetch(node.httpUrl + RECORDS, { method: 'POST', body: 'x', headers: { traceparent, tracestate: 'a=1' } });
  }
  const { records } = (await call(`GET ${RECORDS}`)).json;
  expect(records).toHaveLength(2);
  expect(JSON.stringify(records)).not.toContain('trace');
});
