/** Streams over HTTP: append with a version, read behind a record, follow as EventSource does. */
// @module-tag slow
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { closeAll } from './support/closing.ts';
import { call, node, startNode } from './support/real-node.ts';

beforeAll(async () => {
  await startNode();
  await call('POST /v1/topics', { name: 'chats', partitions: 3, streams: true });
});
afterAll(closeAll);

let names = 0;
const path = (): string => `/v1/topics/chats/streams/${encodeURIComponent(`chat ${names++}/é`)}`;

async function post(at: string, body: string, headers: Record<string, string> = {}) {
  const response = await fetch(node.httpUrl + at, { method: 'POST', body, headers });
  return { status: response.status, json: (await response.json()) as Record<string, unknown> };
}

const valuesOf = (json: unknown): string[] =>
  (json as { records: { value: string }[] }).records.map(({ value }) => value);

test('are appended to, read behind a record, described, listed and deleted', async () => {
  const at = path();
  const first = await post(at, 'a');
  expect(first).toMatchObject({ status: 200, json: { count: 1, version: expect.any(Number) } });
  const records = { records: [{ value: 'b' }, { value: 'c', headers: { x: '1' } }] };
  expect((await call(`POST ${at}`, records)).status).toBe(200);
  const all = await call(`GET ${at}`);
  expect(valuesOf(all.json)).toEqual(['a', 'b', 'c']);
  expect(all.json).toMatchObject({ isClosed: false });
  expect(valuesOf((await call(`GET ${at}?after=${first.json.version}&limit=1`)).json)).toEqual(['b']);
  const head = await fetch(node.httpUrl + at, { method: 'HEAD' });
  expect([head.headers.get('logdrive-records'), head.headers.get('logdrive-closed')]).toEqual(['3', 'false']);
  const listed = await call('GET /v1/topics/chats/streams?max=1');
  expect(listed.json).toMatchObject({ streams: [{ stream: decodeURIComponent(at.split('/').at(-1)!) }] });
  expect((await call(`DELETE ${at}`)).status).toBe(204);
  expect(valuesOf((await call(`GET ${at}`)).json)).toEqual([]);
});

test('are read page by page without a gap, however many records a batch has', async () => {
  const at = path();
  const values = ['a', 'b', 'c', 'd', 'e', 'f', 'g'];
  for (const batch of [values.slice(0, 3), values.slice(3, 6), values.slice(6)]) {
    await call(`POST ${at}`, { records: batch.map((value) => ({ value })) });
  }
  await post(`${at}?close=true`, '');
  for (const limit of [1, 2, 3, 4]) {
    const read: string[] = [];
    let query = `limit=${limit}`;
    for (let isClosed = false; !isClosed;) {
      const page = (await call(`GET ${at}?${query}`)).json as { after: number; isClosed: boolean };
      expect(valuesOf(page).length).toBeLessThanOrEqual(limit);
      read.push(...valuesOf(page));
      query = `limit=${limit}&after=${page.after}`;
      isClosed = page.isClosed;
    }
    expect(read).toEqual(values);
  }
});

test("that are idle stay readable after retention has passed the reader's position", async () => {
  await call('POST /v1/topics', { name: 'short', streams: true });
  const at = '/v1/topics/short/streams';
  const { version } = (await post(`${at}/rests`, 'a')).json;
  for (let count = 0; count < 3; count += 1) await post(`${at}/other`, 'b');
  const page = (await call(`GET ${at}/rests?after=${version}`)).json as { after: number };
  expect(page).toEqual({ records: [], after: 3, isClosed: false, cursor: expect.any(String) });
  await post(`${at}/other`, 'b');
  await call('POST /v1/topics/short/trim', { before: 4 });
  expect((await call(`GET ${at}/rests?after=${version}`)).json).toMatchObject({ code: 'TRIMMED' });
  await post(`${at}/rests`, 'c');
  expect(valuesOf((await call(`GET ${at}/rests?after=${page.after}`)).json)).toEqual(['c']);
});

test('have a version that a request can demand', async () => {
  const at = path();
  const { json } = await post(at, 'a', { 'if-none-match': '*' });
  expect(await post(at, 'b', { 'if-none-match': '*' })).toMatchObject({
    status: 412,
    json: { code: 'VERSION_CONFLICT' },
  });
  expect((await post(at, 'b', { 'if-match': `"${json.version}"` })).status).toBe(200);
  expect((await post(at, 'c', { 'if-match': `"${json.version}"` })).status).toBe(412);
  expect((await post(at, 'c', { 'if-match': 'x' })).status).toBe(400);
});

test('count as read bytes, whichever way they are read', async () => {
  const readBytes = async (): Promise<number> => {
    const metrics = await (await fetch(`${node.httpUrl}/metrics`)).text();
    return Number(/^logdrive_read_bytes_total\{face="http"\} (\d+)$/m.exec(metrics)?.[1] ?? 0);
  };
  const at = path();
  await post(`${at}?close=true`, 'a');
  const durable = `/v1/stream/${names++}`;
  const headers = { 'content-type': 'text/plain', 'stream-closed': 'true' };
  await fetch(node.httpUrl + durable, { method: 'PUT', body: 'a', headers });
  const events = { headers: { accept: 'text/event-stream' } };
  for (const [address, init] of [[at], [at, events], [durable], [`${durable}?offset=-1&live=sse`]] as const) {
    const before = await readBytes();
    await (await fetch(node.httpUrl + address, init)).text();
    expect([address, (await readBytes()) > before]).toEqual([address, true]);
  }
});

describe('as events', () => {
  async function follow(at: string, lastEventId?: string) {
    const headers = { accept: 'text/event-stream', ...(lastEventId !== undefined && { 'last-event-id': lastEventId }) };
    return await fetch(node.httpUrl + at, { headers });
  }

  test('resume after the last one, and end with the stream', async () => {
    const at = path();
    const { json } = await post(at, 'a');
    const events = await follow(at);
    expect(events.headers.get('content-type')).toBe('text/event-stream');
    const text = events.text();
    await post(at, 'b');
    await post(`${at}?close=true`, 'c');
    const ids = [...(await text).matchAll(/^id: (.+)$/gm)].map(([, id]) => id);
    expect([...(await text).matchAll(/"value":"(\w)"/g)].map(([, value]) => value)).toEqual(['a', 'b', 'c']);
    expect(await text).toContain('event: close');
    expect(await (await follow(at, String(json.version))).text()).not.toContain('"value":"a"');
    expect((await follow(at, ids.at(-1))).status).toBe(204);
  });

  test('of a stream that does not exist yet begin with its first record', async () => {
    const at = path();
    const events = await follow(at);
    await post(`${at}?close=true`, 'first');
    expect(await events.text()).toContain('"value":"first"');
  });
});

test.each([
  ['POST', '?close=yes', 'a', 400],
  ['POST', '', '', 400],
  ['GET', '?after=-1', undefined, 400],
  ['GET', '?offset=1', undefined, 400],
])('%s %s with body %j is refused', async (method, query, body, status) => {
  const response = await fetch(`${node.httpUrl}${path()}${query}`, { method, ...(body !== undefined && { body }) });
  expect(response.status).toBe(status);
  expect(await response.json()).toMatchObject({ code: 'INVALID' });
});

test('a name of over 512 bytes is refused, and one of 512 bytes is not', async () => {
  const at = (length: number) => `/v1/topics/chats/streams/${'x'.repeat(length)}`;
  expect((await post(at(512), 'a')).status).toBe(200);
  expect((await post(at(513), 'a')).status).toBe(400);
});
