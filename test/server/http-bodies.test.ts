/** How the bodies of HTTP requests may be written: compressed, with a byte-order mark, and slowly. */
import { once } from 'node:events';
import { request } from 'node:http';
import { connect } from 'node:net';
import { brotliCompressSync, deflateSync, gzipSync } from 'node:zlib';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { decodeRecords } from '../../src/protocol/index.ts';
import { closeAll } from './support/closing.ts';
import { type Answer, call, expectProblem, listener, openListenerWith, openUsual } from './support/test-http.ts';
import { until } from './support/world.ts';

beforeEach(openUsual);
afterEach(closeAll);

const BODIES = [
  ['text/plain', 'hello'],
  ['application/json', '{"records":[{"value":"hello"}]}'],
  ['application/x-ndjson', '{"value":"hello"}\n'],
] as const;

const post = (type: string, body: string | Uint8Array, headers = {}): Promise<Answer> =>
  call('POST', '/v1/topics/orders/records', { body, headers: { 'content-type': type, ...headers } });
const values = (): string[] =>
  listener.broker.appends
    .flatMap(({ batch }) => decodeRecords(batch))
    .map(({ value }) => Buffer.from(value).toString());

describe.each(BODIES)('%s', (type, body) => {
  test.each([
    ['gzip', gzipSync],
    ['x-gzip', gzipSync],
    ['deflate', deflateSync],
    ['br', brotliCompressSync],
    ['GZIP', gzipSync],
    ['identity', Buffer.from],
  ] as const)('in %s is decoded', async (coding, encode) => {
    expect((await post(type, encode(body), { 'content-encoding': coding })).status).toBe(200);
    expect(values()).toEqual(['hello']);
  });

  test.each(['zstd', 'gzip, br', 'constructor'])('in %s gets 415 with the accepted encodings', async (coding) => {
    const answer = await post(type, body, { 'content-encoding': coding });
    expectProblem(answer, 415, 'INVALID');
    expect(answer.headers.get('accept-encoding')).toBe('gzip, deflate, br');
    expect(listener.broker.appends).toHaveLength(0);
  });

  test('that does not match its Content-Encoding is refused', async () => {
    expectProblem(await post(type, body, { 'content-encoding': 'gzip' }), 400, 'INVALID');
    expectProblem(await post(type, gzipSync(body).subarray(0, -12), { 'content-encoding': 'gzip' }), 400, 'INVALID');
  });
});

test.each([
  ['GET', 'text/plain', undefined],
  ['DELETE', 'text/plain', undefined],
  ['POST', 'text/plain', ''],
  ['POST', 'no type', 'hello'],
])('a body of a %s that nobody reads may have any coding', async (method, type, body) => {
  for (const coding of ['gzip', 'deflate', 'br']) {
    const headers = { 'content-type': type, 'content-encoding': coding };
    await call(method, '/v1/topics/orders/records', { headers, ...(body !== undefined && { body }) });
  }
  // The decoder fails a tick later. Vitest reports an error without a listener.
  expect((await call('GET', '/livez')).status).toBe(200);
});

test.each([{ 'content-type': 'nonsense' }, { 'content-encoding': 'gzip' }, { 'content-length': 99_000_000 }])(
  'a GET does not wait for its body, nor check it: %j',
  async (headers) => {
    const options = { host: '127.0.0.1', port: listener.port, path: '/v1/topics' };
    const sending = request({ ...options, headers: { 'content-length': 100, ...headers } });
    sending.write('{}');
    const [response] = await once(sending, 'response');
    expect(response.statusCode).toBe(200);
    sending.on('error', () => undefined).destroy();
  },
);

test.each(['nonsense', 'a/b/c', '"a"/b'])('the type %s is refused, also without a body', async (type) => {
  expectProblem(await post(type, ''), 415, 'INVALID');
  expectProblem(await post(type, 'hello'), 415, 'INVALID');
  expect(listener.broker.appends).toHaveLength(0);
});

test('a compressed body counts with its decoded size', { tags: 'slow' }, async () => {
  await openListenerWith({ batchBytesMax: 64 * 1024, recordBytesMax: 1024 });
  const zeros = gzipSync(Buffer.alloc(50 * 1024 * 1024));
  const gzip = { 'content-encoding': 'gzip' };
  const whole = await post('text/plain', zeros, gzip);
  expectProblem(whole, 413, 'TOO_LARGE');
  expect(whole.json).toMatchObject({ limitBytes: 3 * 64 * 1024 });
  const lines = await post('application/x-ndjson', zeros, gzip);
  expectProblem(lines, 413, 'TOO_LARGE');
  expect(lines.json).toMatchObject({ line: 1 });
});

test.each(BODIES.slice(1))(
  '%s may begin with a byte-order mark, and gets a specific error in UTF-16',
  async (type, body) => {
    expect((await post(type, Buffer.from(`\ufeff${body}`))).status).toBe(200);
    expect(values()).toEqual(['hello']);
    for (const mark of ['', '\ufeff']) {
      const utf16 = Buffer.from(mark + body, 'utf16le');
      for (const bytes of [utf16, Buffer.from(utf16).swap16()]) {
        const answer = await post(type, bytes);
        expectProblem(answer, 400, 'INVALID');
        expect(answer.json.detail).toContain('UTF-16');
      }
    }
  },
);

describe('an NDJSON body that is not over', () => {
  const HEAD = 'POST /v1/topics/orders/records HTTP/1.1\r\nHost: x\r\nContent-Type: application/x-ndjson\r\n';
  const chunk = (text: string): string => `${text.length.toString(16)}\r\n${text}\r\n`;

  test('has its lines appended when the input pauses', async () => {
    const socket = connect(listener.port, '127.0.0.1');
    let answer = '';
    socket.on('data', (bytes) => {
      answer += bytes.toString();
    });
    socket.write(`${HEAD}Transfer-Encoding: chunked\r\n\r\n`);
    for (const line of ['a', 'b', 'c']) {
      socket.write(chunk(`{"value":"${line}"}\n{"val`));
      await until(`${line} is in`, () => values().at(-1) === line);
      socket.write(chunk(`ue":"${line} again"}\n`));
      await until(`${line} again is in`, () => values().at(-1) === `${line} again`);
    }
    socket.write('0\r\n\r\n');
    await until('the answer', () => answer.includes('"count":6'));
    socket.destroy();
  });

  test('keeps its complete lines in the log if the client disconnects', async () => {
    const socket = connect(listener.port, '127.0.0.1');
    socket.write(`${HEAD}Content-Length: 1000\r\n\r\n{"value":"a"}\n{"value":"b"}\n{"value":"c"}`, () =>
      socket.destroy(),
    );
    await until('both are in', () => values().length === 2);
    expect(values()).toEqual(['a', 'b']);
  });

  test('answers a bad line while the body still arrives', async () => {
    const socket = connect(listener.port, '127.0.0.1');
    let answer = '';
    socket.on('data', (bytes) => {
      answer += bytes.toString();
    });
    socket.write(`${HEAD}Transfer-Encoding: chunked\r\n\r\n${chunk('{"value":"a"}\nno JSON\n')}`);
    await until('the answer', () => answer.includes('"line":2'));
    expect(answer).toContain('"appended":1');
    socket.destroy();
  });
});

test.for(['  ', '\t', ' \r', '\ufeff\r'])('the blank NDJSON line %j is skipped', async (blank) => {
  expect((await post('application/x-ndjson', `{"value":"a"}\n${blank}\n{"value":"b"}\n${blank}`)).status).toBe(200);
  expect(values()).toEqual(['a', 'b']);
});

test.for([
  ['{"value":"a"}\r{"value":"b"}\r', 'end with CR'],
  ['[{"value":"a"}]', 'JSON array'],
  ['[\r\n{"value":"a"}\r\n]', 'JSON array'],
  ['{\n"value":"a"\n}', 'several lines'],
] as const)('the error for the NDJSON body %j says "%s"', async ([body, cause]) => {
  expect(await post('application/x-ndjson', body)).toMatchObject({ status: 400, text: expect.stringContaining(cause) });
});

test('a record at the limit is taken as a line too', { tags: 'slow' }, async () => {
  await openListenerWith({ recordBytesMax: 1024 * 1024 });
  const value = 'x'.repeat(1024 * 1024);
  expect((await post('application/x-ndjson', `{"value":"a"}\n${JSON.stringify({ value })}\n`)).status).toBe(200);
  expect(values().map((each) => each.length)).toEqual([1, value.length]);
});
