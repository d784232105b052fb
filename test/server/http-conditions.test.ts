/** If-Match, If-None-Match and the producer headers, on the routes of streams and on all others. */
// @module-tag slow
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { closeAll } from './support/closing.ts';
import { call, node, OPEN, startNode } from './support/real-node.ts';

type Headers = Record<string, string>;

beforeAll(async () => {
  await startNode(OPEN);
  await call('POST /v1/topics', { name: 'chats', streams: true });
});
afterAll(closeAll);

let names = 0;
const newStream = (): string => `/v1/topics/chats/streams/chat-${names++}`;

async function send(request: string, headers: Headers = {}, body?: string | object) {
  const [method, path] = request.split(' ') as [string, string];
  const isJson = typeof body === 'object';
  const response = await fetch(node.httpUrl + path, {
    method,
    headers: { 'content-type': isJson ? 'application/json' : 'text/plain', ...headers },
    ...(body !== undefined && { body: isJson ? JSON.stringify(body) : body }),
  });
  const text = await response.text();
  const json: Record<string, unknown> = text.startsWith('{') ? JSON.parse(text) : {};
  return { status: response.status, headers: response.headers, text, json };
}

const statusOf = async (...request: Parameters<typeof send>): Promise<number> => (await send(...request)).status;
const append = async (at: string, value: string): Promise<number> =>
  (await send(`POST ${at}`, {}, value)).json.version as number;
const valuesIn = async (at: string): Promise<string[]> =>
  ((await send(`GET ${at}`)).json.records as { value: string }[]).map(({ value }) => value);
const ifMatch = (version: unknown): Headers => ({ 'if-match': `"${version}"` });
const producer = (sequence: number, epoch = 0): Headers => ({
  'producer-id': 'shop',
  'producer-epoch': String(epoch),
  'producer-seq': String(sequence),
});

test("a response with a stream's ETag forbids the compression that would weaken it", async () => {
  const at = newStream();
  for (const { headers } of [await send(`POST ${at}`, {}, 'a'), await send(`HEAD ${at}`)]) {
    expect(headers.get('etag')).toMatch(/^"\d+-\d+"$/);
    expect(headers.get('cache-control')).toContain('no-transform');
    expect(headers.get('content-encoding')).toBe('identity');
  }
});

describe.each([
  ['delete', 'DELETE', '', 204],
  ['close', 'POST', '/close', 200],
  ['trim', 'POST', '/trim', 200],
] as const)('a conditional %s of a stream', (what, method, suffix, done) => {
  async function prepared() {
    const at = newStream();
    const [old, version] = [await append(at, 'a'), await append(at, 'b')];
    const fields = what === 'trim' ? { before: version } : undefined;
    const request = (headers: Headers, more?: object) =>
      send(`${method} ${at}${suffix}`, headers, more ? { ...fields, ...more } : fields);
    return { at, old, version, request };
  }

  test('changes nothing if the condition is false', async () => {
    const { at, old, version, request } = await prepared();
    const before = (await send(`GET ${at}/info`)).json;
    const conditions = [
      ifMatch(old),
      { 'if-match': `W/"${version}"` },
      { 'if-match': 'x' },
      { 'if-none-match': '*' },
      { 'if-none-match': `"${version}"` },
    ];
    for (const headers of conditions) {
      expect(await request(headers), JSON.stringify(headers)).toMatchObject({
        status: 412,
        json: { version, outcome: 'none' },
      });
    }
    expect((await request({}, { ifVersion: old })).status).toBe(412);
    expect((await request(ifMatch(version), { ifVersion: old })).status).toBe(412);
    expect((await send(`GET ${at}/info`)).json).toEqual(before);
  });

  test.each(['"V"', 'V', '"999999", "V"', '*'])('is carried out for If-Match: %s', async (tags) => {
    const { at, version, request } = await prepared();
    expect((await request({ 'if-match': tags.replace('V', String(version)) })).status).toBe(done);
    const changed = { delete: { isDeleted: true }, close: { isClosed: true }, trim: { records: 1 } }[what];
    expect((await send(`GET ${at}/info`)).json).toMatchObject(changed);
  });

  test('of a stream that does not exist gets 404', async () => {
    expect(await statusOf(`${method} ${newStream()}${suffix}`, ifMatch(0), { before: 0 })).toBe(404);
  });
});

test('a conditional delete and a conditional close of the same version exclude each other', async () => {
  const at = newStream();
  const ifVersion = await append(at, 'seen');
  const deleting = node.broker!.run('deleteStream', { topic: 'chats', stream: at.split('/').at(-1)!, ifVersion });
  const closing = node.broker!.run('closeStream', { topic: 'chats', stream: at.split('/').at(-1)!, ifVersion });
  const outcomes = await Promise.allSettled([deleting, closing]);
  expect(outcomes.filter(({ status }) => status === 'fulfilled')).toHaveLength(1);
});

test('a close and a delete still accept any body', async () => {
  const at = newStream();
  await append(at, 'a');
  expect([await statusOf(`POST ${at}/close`, {}, 'x'), await statusOf(`DELETE ${at}`, {}, { why: 'x' })]).toEqual([
    200, 204,
  ]);
});

test('a read of a stream checks If-Match', async () => {
  const at = newStream();
  const [old, version] = [await append(at, 'a'), await append(at, 'b')];
  for (const request of [`GET ${at}`, `HEAD ${at}`, `GET ${at}/info`]) {
    expect([await statusOf(request, ifMatch(old)), await statusOf(request, ifMatch(version))]).toEqual([412, 200]);
  }
});

describe('a producer of a stream', () => {
  test('gets the first response again for a repetition, also with a condition that is false by now', async () => {
    const at = newStream();
    const request = () =>
      send(`POST ${at}`, { ...producer(0), 'if-none-match': '*' }, { records: [{ value: 'a' }, { value: 'b' }] });
    const first = await request();
    expect(first.json).toMatchObject({ count: 2, duplicate: false });
    expect((await request()).json).toEqual({ ...first.json, duplicate: true });
    for (const duplicate of [false, true]) {
      expect((await send(`POST ${at}?close=true`, producer(1), 'c')).json).toMatchObject({ duplicate });
    }
    expect(await valuesIn(at)).toEqual(['a', 'b', 'c']);
  });

  test('counts for each stream of a partition separately', async () => {
    const streams = [newStream(), newStream()];
    for (const sequence of [0, 1])
      for (const at of streams) await send(`POST ${at}`, producer(sequence), `${sequence}`);
    for (const at of streams) expect(await valuesIn(at)).toEqual(['0', '1']);
  });

  test('is refused for a gap, an old epoch and incomplete headers', async () => {
    const at = newStream();
    await send(`POST ${at}`, producer(0, 1), 'a');
    expect((await send(`POST ${at}`, producer(2, 1), 'b')).json).toMatchObject({ code: 'SEQUENCE_GAP', expected: 1 });
    expect((await send(`POST ${at}`, producer(1, 0), 'b')).json).toMatchObject({ code: 'PRODUCER_FENCED' });
    expect(await statusOf(`POST ${at}`, { 'producer-id': 'shop' }, 'b')).toBe(400);
    expect(await valuesIn(at)).toEqual(['a']);
  });

  test('starts at 0 again after each deletion, whoever creates the stream again', async () => {
    const at = newStream();
    for (const [round, count] of [8, 2, 10, 1, 9, 9].entries()) {
      const values = Array.from({ length: count }, (_, sequence) => `${round}.${sequence}`);
      const foreign = round % 2 === 0 ? [] : ['foreign'];
      for (const value of foreign) await append(at, value);
      for (const duplicate of [false, true]) {
        for (const [sequence, value] of values.entries()) {
          expect((await send(`POST ${at}`, producer(sequence), value)).json, value).toMatchObject({ duplicate });
        }
      }
      expect(await valuesIn(at)).toEqual([...foreign, ...values]);
      await send(`DELETE ${at}`);
    }
  });

  test('is refused for a gap after a deletion, also where the deleted stream would have continued', async () => {
    const at = newStream();
    for (const sequence of [0, 1]) await send(`POST ${at}`, producer(sequence), 'old');
    await send(`DELETE ${at}`);
    for (const expected of [0, 1]) {
      expect((await send(`POST ${at}`, producer(2), '2')).json).toMatchObject({ code: 'SEQUENCE_GAP', expected });
      await send(`POST ${at}`, producer(expected), `${expected}`);
    }
    await send(`POST ${at}`, producer(2), '2');
    expect(await valuesIn(at)).toEqual(['0', '1', '2']);
  });

  test('loses and repeats nothing if its requests to a recreated stream overlap', async () => {
    const at = newStream();
    const values = ['0', '1', '2', '3'];
    for (const sequence of [0, 1]) await send(`POST ${at}`, producer(sequence), 'old');
    await send(`DELETE ${at}`);
    const request = (value: string) => send(`POST ${at}`, producer(Number(value)), value);
    await Promise.all([...values, ...values].map(request));
    for (const value of values) expect((await request(value)).status).toBe(200);
    expect(await valuesIn(at)).toEqual(values);
  });

  test('starts at 0 again after retention has removed the whole stream', async () => {
    await call('POST /v1/topics', { name: 'brief', streams: true });
    const at = '/v1/topics/brief/streams/chat';
    for (const sequence of [0, 1, 2]) await send(`POST ${at}`, producer(sequence), 'old');
    expect((await call('POST /v1/topics/brief/trim', { partition: 0, before: 3 })).status).toBe(200);
    for (const sequence of [0, 1, 2, 3]) await send(`POST ${at}`, producer(sequence), `${sequence}`);
    expect(await valuesIn(at)).toEqual(['0', '1', '2', '3']);
  });

  test('goes on after a trim, and its trimmed records are not appended again', async () => {
    const at = newStream();
    await send(`POST ${at}`, producer(0), 'a');
    await send(`POST ${at}/trim`, {}, { before: await append(at, 'b') });
    expect((await send(`POST ${at}`, producer(0), 'a')).json).toMatchObject({ duplicate: true });
    await send(`POST ${at}`, producer(1), 'c');
    expect(await valuesIn(at)).toEqual(['b', 'c']);
    await send(`POST ${at}/trim`, {}, { before: (await append(at, 'd')) + 1 });
    expect((await send(`POST ${at}`, producer(1), 'c')).json).toMatchObject({ duplicate: true });
    await send(`POST ${at}`, producer(2), 'e');
    expect(await valuesIn(at)).toEqual(['e']);
  });
});

describe('a Durable Stream', () => {
  const newPath = (): string => `/v1/stream/notes-${names++}`;

  test('is created, appended to, read and deleted only if the condition holds', async () => {
    const at = newPath();
    expect(await statusOf(`PUT ${at}`, { 'if-match': '*' })).toBe(412);
    for (const status of [201, 412]) expect(await statusOf(`PUT ${at}`, { 'if-none-match': '*' }, 'a')).toBe(status);
    const old = { 'if-match': (await send(`GET ${at}`)).headers.get('etag')! };
    const appended = await send(`POST ${at}`, old, 'b');
    expect(appended.status).toBe(204);
    expect(await statusOf(`POST ${at}`, old, 'c')).toBe(412);
    for (const method of ['GET', 'HEAD', 'PUT', 'DELETE'])
      expect(await statusOf(`${method} ${at}`, old), method).toBe(412);
    expect((await send(`GET ${at}`)).text).toBe('ab');
    expect(await statusOf(`DELETE ${at}`, ifMatch(appended.headers.get('stream-next-offset')))).toBe(204);
  });

  test('takes one of several appends with the same condition, and recognizes its repetition', async () => {
    const at = newPath();
    const condition = ifMatch((await send(`PUT ${at}`)).headers.get('stream-next-offset'));
    const request = (id: string) => statusOf(`POST ${at}`, { ...condition, ...producer(0), 'producer-id': id }, id);
    const ids = ['a', 'b', 'c', 'd'];
    expect((await Promise.all(ids.map(request))).sort()).toEqual([200, 412, 412, 412]);
    expect(await request((await send(`GET ${at}`)).text)).toBe(204);
  });
});

test('a user is replaced only if the condition holds', async () => {
  const put = (headers: Headers, read: string) => statusOf('PUT /v1/access/users/alice', headers, { read: [read] });
  expect([await put({ 'if-none-match': '*' }, 'a'), await put({ 'if-none-match': '*' }, 'b')]).toEqual([200, 412]);
  const { alice } = (await send('GET /v1/access/users')).json.versions as Record<string, string>;
  expect([await put(ifMatch(alice), 'c'), await put(ifMatch(alice), 'd')]).toEqual([200, 412]);
});

test('If-Match never creates a user, and takes * or a list of versions', async () => {
  const put = (headers: Headers, read: string) => statusOf('PUT /v1/access/users/carol', headers, { read: [read] });
  const version = async (): Promise<string | undefined> =>
    ((await send('GET /v1/access/users')).json.versions as Record<string, string>).carol;
  expect([await put({ 'if-match': '*' }, 'a'), await version()]).toEqual([412, undefined]);
  expect([await put({}, 'a'), await put({ 'if-match': '*' }, 'b')]).toEqual([200, 200]);
  expect(await put({ 'if-none-match': `"${await version()}"` }, 'c')).toBe(412);
  expect(await put({ 'if-match': '"old", "older"' }, 'c')).toBe(412);
  expect(await put({ 'if-match': `"old", "${await version()}"` }, 'c')).toBe(200);
});

test('a user is deleted only if the condition holds', async () => {
  const at = '/v1/access/users/bob';
  await send(`PUT ${at}`, {}, { read: ['a'] });
  const { bob } = (await send('GET /v1/access/users')).json.versions as Record<string, string>;
  expect(await statusOf(`DELETE ${at}`, ifMatch('outdated'))).toBe(412);
  for (const status of [204, 404]) expect(await statusOf(`DELETE ${at}`, ifMatch(bob))).toBe(status);
});

test('no tag matches a resource without versions', async () => {
  await call('POST /v1/topics', { name: 'plain' });
  const at = '/v1/topics/plain';
  for (const request of [`DELETE ${at}`, `POST ${at}/records`, `GET ${at}/records`, `POST ${at}/queues/q/take`]) {
    expect(await statusOf(request, ifMatch(0)), request).toBe(412);
  }
  expect(await statusOf(`DELETE ${at}`, { 'if-none-match': '*' })).toBe(412);
  expect((await send(`GET ${at}/records`)).json.records).toEqual([]);
  expect(await statusOf(`DELETE ${at}`, { 'if-match': '*' })).toBe(204);
});
