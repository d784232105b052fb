/** Durable Streams where logdrive decides: what the public conformance tests leave open is tested here. */
// @module-tag slow
import { afterAll, beforeAll, expect, test } from 'vitest';
import { closeAll } from './support/closing.ts';
import { call, node, startNode } from './support/real-node.ts';

beforeAll(() => startNode());
afterAll(closeAll);

let names = 0;

class Stream {
  readonly path = `notes/${names++} é`;
  readonly at = `/v1/stream/${encodeURI(this.path)}`;
  readonly #url = node.httpUrl + this.at;

  static async made(headers: Record<string, string> = {}): Promise<Stream> {
    const stream = new Stream();
    expect((await stream.send('PUT', { 'content-type': 'text/plain', ...headers })).status).toBe(201);
    return stream;
  }

  send(method: string, headers: Record<string, string> = {}, body?: BodyInit): Promise<Response> {
    return fetch(this.#url, { method, headers, ...(body !== undefined && { body }) });
  }

  append(body: string, headers: Record<string, string> = {}): Promise<Response> {
    return this.send('POST', { 'content-type': 'text/plain', ...headers }, body);
  }

  read(query = ''): Promise<Response> {
    return fetch(this.#url + query);
  }
}

const offsetOf = (response: Response): string => response.headers.get('stream-next-offset')!;

test('the records are those of a stream of the topic', async () => {
  const json = { 'content-type': 'application/json' };
  const stream = await Stream.made(json);
  await stream.append('[12345678901234567890, {"a": ["]", "\\"", 1]} , "é"]', json);
  const at = `/v1/topics/streams/streams/${encodeURIComponent(stream.path)}`;
  const { records } = (await call(`GET ${at}`)).json as { records: { value: string }[] };
  expect(records.map(({ value }) => value.trim())).toEqual(['12345678901234567890', '{"a": ["]", "\\"", 1]}', '"é"']);
  await call(`POST ${at}`, { records: [{ value: '4' }] });
  expect(await (await stream.read()).text()).toMatch(/^\[12345678901234567890,.*,4]$/);
});

test('a Stream-Seq counts, even when other programs have appended since', async () => {
  const stream = await Stream.made();
  expect((await stream.append('a', { 'stream-seq': '5' })).status).toBe(204);
  expect((await stream.append('b', { 'stream-seq': '7' })).status).toBe(204);
  const at = `/v1/topics/streams/streams/${encodeURIComponent(stream.path)}`;
  for (const value of ['c', 'd']) await call(`POST ${at}`, { records: [{ value }] });
  expect((await stream.append('e', { 'stream-seq': '7' })).status).toBe(409);
  await stream.append('f');
  expect((await stream.append('g', { 'stream-seq': '6' })).status).toBe(409);
  expect((await stream.append('h', { 'stream-seq': '8' })).status).toBe(204);
  expect((await stream.append('i', { 'stream-seq': '8' })).status).toBe(409);
  expect(await (await stream.read()).text()).toBe('abcdfh');
});

test('headers may be written as clients and proxies do', async () => {
  const stream = await Stream.made();
  await stream.append('a');
  const { path } = stream;
  // Most programs send UTF-8, browsers one byte for an é.
  const spelled = [encodeURI(path), path, Buffer.from(path).toString('latin1')];
  for (const name of spelled) await Stream.made({ 'stream-forked-from': `/v1/stream/${name}` });
  const secure = await new Stream().send('PUT', { 'x-forwarded-proto': 'https' });
  expect(secure.headers.get('location')).toMatch(/^https:/);
  const etag = (await stream.read('?offset=-1')).headers.get('etag')!;
  const known = { headers: { 'if-none-match': `W/${etag}` } };
  expect((await fetch(`${node.httpUrl}${stream.at}?offset=-1`, known)).status).toBe(304);
  const closed = await stream.append('b', { 'stream-closed': 'true, True' });
  expect(closed.headers.get('stream-closed')).toBe('true');
});

test('an offset of a stream that was deleted is gone, even when the path is used again', async () => {
  const stream = await Stream.made();
  const old = offsetOf(await stream.append('old'));
  expect((await stream.send('DELETE')).status).toBe(204);
  expect((await stream.read(`?offset=${old}`)).status).toBe(404);
  await stream.send('PUT', { 'content-type': 'text/plain' }, 'new');
  expect((await stream.read(`?offset=${old}`)).status).toBe(410);
  expect(await (await stream.read('?offset=-1')).text()).toBe('new');
});

test("a producer restarts its sequence in a stream that reuses an older stream's path", async () => {
  const producer = (sequence: number) => {
    return { 'producer-id': 'p', 'producer-epoch': '0', 'producer-seq': String(sequence) };
  };
  const stream = await Stream.made();
  expect((await stream.append('a', producer(0))).status).toBe(200);
  await stream.send('DELETE');
  await stream.send('PUT', { 'content-type': 'text/plain' });
  expect((await stream.append('b', producer(0))).status).toBe(200);
  expect((await stream.append('b', producer(0))).status).toBe(204);
  expect(await (await stream.read()).text()).toBe('b');
});

test('Stream-Seq is compared with the last one, also behind appends without it', async () => {
  const stream = await Stream.made();
  expect((await stream.append('a', { 'stream-seq': '5' })).status).toBe(204);
  expect((await stream.append('b')).status).toBe(204);
  expect((await stream.append('c', { 'stream-seq': '4' })).status).toBe(409);
  expect((await stream.append('c', { 'stream-seq': '6' })).status).toBe(204);
  expect(await (await stream.read()).text()).toBe('abc');
});

test('many clients with one Stream-Seq each append in order, and lose nothing that was acknowledged', async () => {
  const stream = await Stream.made();
  const numbers = Array.from({ length: 20 }, (_, at) => String(at + 10));
  const answers = await Promise.all(numbers.map((number) => stream.append(number, { 'stream-seq': number })));
  const accepted = numbers.filter((_, at) => answers[at]!.status === 204);
  expect(accepted.length).toBeGreaterThan(0);
  expect(await (await stream.read()).text()).toBe(accepted.join(''));
});

test('the first Stream-Seq is not forgotten by appends without one at the same time', async () => {
  for (let round = 0; round < 10; round += 1) {
    const stream = await Stream.made();
    const others = ['b', 'c', 'd'].map((body) => stream.append(body));
    const answers = await Promise.all([stream.append('a', { 'stream-seq': '5' }), ...others]);
    expect(answers.map(({ status }) => status)).toEqual([204, 204, 204, 204]);
    expect((await stream.append('e', { 'stream-seq': '3' })).status).toBe(409);
    expect((await (await stream.read()).text()).length).toBe(4);
  }
});

test('a read that ends below the end of the stream may be cached, others may not', async () => {
  const stream = await Stream.made({ 'content-type': 'application/octet-stream' });
  const part = 'x'.repeat(1_000_000);
  const binary = { 'content-type': 'application/octet-stream' };
  const begin = offsetOf(await stream.read());
  for (let at = 0; at < 3; at += 1) await stream.append(part, binary);
  expect((await stream.read()).headers.get('cache-control')).toBe('no-cache');
  const first = await stream.read(`?offset=${begin}`);
  expect(first.headers.get('cache-control')).toBe('public, max-age=60');
  expect(first.headers.get('stream-up-to-date')).toBeNull();
  const second = await stream.read(`?offset=${offsetOf(first)}`);
  expect(second.headers.get('cache-control')).toBe('no-cache');
  expect((await first.text()).length + (await second.text()).length).toBe(3 * part.length);
});

test('one response has some thousand records, for clients that send no other request', async () => {
  const json = { 'content-type': 'application/json' };
  const stream = await Stream.made(json);
  const parts = Array.from({ length: 5 }, (_, part) => Array.from({ length: 700 }, (_, at) => 700 * part + at));
  for (const part of parts) expect((await stream.append(JSON.stringify(part), json)).status).toBe(204);
  const response = await stream.read();
  expect([await response.json(), response.headers.get('stream-up-to-date')]).toEqual([parts.flat(), 'true']);
});

test('a fork finds a source whose name was not encoded', async () => {
  const source = await Stream.made();
  await source.append('a');
  // As curl sends it: in UTF-8.
  const path = Buffer.from(`/v1/stream/${source.path}`).toString('latin1');
  expect(await (await (await Stream.made({ 'stream-forked-from': path })).read()).text()).toBe('a');
});

test('a fork has the records up to its beginning, and no producers or sequence of its source', async () => {
  const source = await Stream.made();
  const producer = { 'producer-id': 'p', 'producer-epoch': '0', 'producer-seq': '0' };
  const middle = offsetOf(await source.append('a', { ...producer, 'stream-seq': '9' }));
  await source.append('b');
  const fork = await Stream.made({ 'stream-forked-from': source.at, 'stream-fork-offset': middle });
  expect((await fork.append('c', { ...producer, 'stream-seq': '1' })).status).toBe(200);
  expect(await (await fork.read()).text()).toBe('ac');
  expect(await (await fork.read(`?offset=${middle}`)).text()).toBe('c');
  expect(await (await source.read()).text()).toBe('ab');
  expect((await source.append('d', { 'stream-seq': '5' })).status).toBe(409);
});

test('a fork accepts the offsets of its source, also of an empty one', async () => {
  const source = await Stream.made();
  const end = offsetOf(await source.read());
  const fork = await Stream.made({ 'stream-forked-from': source.at, 'stream-fork-offset': end });
  await fork.append('a');
  const late = await Stream.made({ 'stream-forked-from': fork.at });
  expect(await (await late.read(`?offset=${end}`)).text()).toBe('a');
});

test('a stream that is kept for its forks takes nothing more, and ends with the last of them', async () => {
  const source = await Stream.made();
  await source.append('a');
  const fork = await Stream.made({ 'stream-forked-from': source.at });
  const late = await Stream.made({ 'stream-forked-from': fork.at });
  for (const stream of [source, fork]) expect((await stream.send('DELETE')).status).toBe(204);
  expect((await source.append('b')).status).toBe(410);
  expect((await source.send('PUT', { 'content-type': 'text/plain' })).status).toBe(409);
  expect(await (await late.read()).text()).toBe('a');
  await late.send('DELETE');
  expect((await source.read()).status).toBe(404);
  expect((await source.send('PUT', { 'content-type': 'text/plain' }, 'new')).status).toBe(201);
  expect(await (await source.read()).text()).toBe('new');
});

test('a stream is trimmed like others, but not while it has forks', async () => {
  const stream = await Stream.made();
  const first = offsetOf(await stream.append('a', { 'stream-seq': '1' }));
  await stream.append('b', { 'stream-seq': '2' });
  const at = `/v1/topics/streams/streams/${encodeURIComponent(stream.path)}`;
  const { version } = (await call(`GET ${at}/info`)).json as { version: number };
  const trim = (before: number) => call(`POST ${at}/trim`, { before });
  const fork = await Stream.made({ 'stream-forked-from': stream.at });
  expect(await trim(version)).toMatchObject({ status: 409, json: { code: 'HAS_FORKS' } });
  expect((await fork.send('DELETE')).status).toBe(204);
  expect(await trim(version)).toMatchObject({ status: 200, json: { records: 1, earliest: version } });
  expect(await (await stream.read()).text()).toBe('b');
  expect(await (await stream.read(`?offset=${first}`)).text()).toBe('b');
  expect(await trim(version + 1)).toMatchObject({ status: 200, json: { records: 0 } });
  expect(await (await stream.read()).text()).toBe('');
  expect((await stream.append('c', { 'stream-seq': '2' })).status).toBe(409);
  expect((await stream.append('c', { 'stream-seq': '3' })).status).toBeLessThan(300);
  expect(await (await stream.read()).text()).toBe('c');
  expect((await stream.read(`?offset=${first}`)).status).toBe(410);
});

test('a fork whose source was deleted as a stream of the topic is gone', async () => {
  const source = await Stream.made();
  await source.append('a');
  const fork = await Stream.made({ 'stream-forked-from': source.at });
  await call(`DELETE /v1/topics/streams/streams/${encodeURIComponent(source.path)}`);
  expect((await fork.read()).status).toBe(410);
});

test('a stream has at most 15 others before it', async () => {
  let last = await Stream.made();
  await last.append('0');
  for (let depth = 1; depth < 16; depth += 1) {
    last = await Stream.made({ 'stream-forked-from': last.at });
    await last.append(depth.toString(16));
  }
  expect(await (await last.read()).text()).toBe('0123456789abcdef');
  const one = await new Stream().send('PUT', { 'content-type': 'text/plain', 'stream-forked-from': last.at });
  expect(one.status).toBe(400);
});

test.each(['/v1/topics/x', '/v1/stream/%zz', 'x'])('a fork of %s is refused', async (from) => {
  expect((await new Stream().send('PUT', { 'stream-forked-from': from })).status).toBe(400);
});

test('a page that is stored in a stream runs no scripts', async () => {
  const stream = await Stream.made({ 'content-type': 'text/html' });
  expect((await stream.read()).headers.get('content-security-policy')).toMatch(/^sandbox;/);
});

test.each([
  ['?offset=-1&live=yes', 400],
  ['?offset=007', 400],
  [`?offset=01${'0'.repeat(16)}_${'0'.repeat(16)}`, 410],
])('a read with %s is refused with %i', async (query, status) => {
  expect((await (await Stream.made()).read(query)).status).toBe(status);
});

test('a body over a limit is refused with 413', async () => {
  const stream = await Stream.made();
  expect((await stream.append('x'.repeat(1_100_000))).status).toBe(413);
  const json = { 'content-type': 'application/json' };
  const many = await (await Stream.made(json)).append(`[${'1,'.repeat(100_000)}1]`, json);
  expect([many.status, await many.text()]).toEqual([413, expect.stringContaining('at most 100000 records')]);
});

test('events have no part of a character', async () => {
  const stream = await Stream.made();
  const textOfEvents = async (): Promise<string> => {
    const body = await (await stream.read('?offset=-1&live=sse')).text();
    return [...body.matchAll(/event: data\ndata: ?(.*)\n/g)].map(([, data]) => data).join('');
  };
  const reading = textOfEvents();
  const text = 'café 👋.';
  for (const byte of Buffer.from(text)) await stream.send('POST', { 'content-type': 'text/plain' }, Buffer.of(byte));
  await stream.send('POST', { 'stream-closed': 'True' });
  expect([await reading, await textOfEvents()]).toEqual([text, text]);
});
