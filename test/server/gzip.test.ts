/** Compression of pages of records, on a whole node. */
import { get, type IncomingHttpHeaders } from 'node:http';
import { gunzipSync } from 'node:zlib';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { closeAll } from './support/closing.ts';
import { call, node, startNode } from './support/real-node.ts';

const GZIP = { 'accept-encoding': 'gzip, br' };

/** Not fetch(), which would decompress the body. */
function read(
  path: string,
  headers: Record<string, string>,
): Promise<{ status: number; headers: IncomingHttpHeaders; body: Buffer }> {
  return new Promise((resolve, reject) => {
    get(node.httpUrl + path, { headers }, (response) => {
      const { statusCode: status = 0, headers } = response;
      const isEndless = headers['content-type']?.startsWith('text/event-stream') === true;
      if (isEndless) response.destroy();
      const chunks = isEndless ? Promise.resolve([]) : response.toArray();
      chunks.then((all) => resolve({ status, headers, body: Buffer.concat(all) }), reject);
    }).on('error', reject);
  });
}

beforeAll(async () => {
  await startNode();
  await call('POST /v1/topics', { name: 't', streams: true });
  const records = [
    ['small', 10],
    ['medium', 3_000],
    ['large', 200_000],
  ] as const;
  for (const [name, bytes] of records) {
    expect(
      (await call(`POST /v1/topics/t/streams/${name}`, { records: [{ value: 'é'.repeat(bytes) }] })).status,
    ).toBeLessThan(300);
  }
});
afterAll(closeAll);

test.each([
  ['/v1/topics/t/records?offset=1&limit=1', 'application/json'],
  ['/v1/topics/t/records?offset=0', 'application/x-ndjson'],
  ['/v1/topics/t/streams/large', 'application/json'],
])('%s as %s is compressed if the client accepts gzip', async (path, accept) => {
  const [plain, compressed] = [await read(path, { accept }), await read(path, { accept, ...GZIP })];
  expect([plain.status, plain.headers['content-encoding'], plain.headers.vary]).toEqual([
    200,
    undefined,
    'accept-encoding',
  ]);
  const length = String(compressed.body.length);
  expect(compressed.headers).toMatchObject({
    'content-encoding': 'gzip',
    vary: 'accept-encoding',
    'content-length': length,
  });
  expect(compressed.body.length).toBeLessThan(plain.body.length / 5);
  expect(gunzipSync(compressed.body).toString()).toBe(plain.body.toString());
});

test.each([
  ['a small page', '/v1/topics/t/streams/small', GZIP],
  ['a page for a client that refuses gzip', '/v1/topics/t/streams/large', { 'accept-encoding': 'gzip;q=0' }],
  ['an event stream', '/v1/topics/t/records?offset=0', { ...GZIP, accept: 'text/event-stream' }],
])('%s is not compressed', async (_what, path, headers) => {
  const answer = await read(path, headers);
  expect([answer.status, answer.headers['content-encoding'] ?? 'identity']).toEqual([200, 'identity']);
});

test('a compressed page of a Durable Stream has a tag of its own, for If-None-Match and If-Match', async () => {
  const [path, type] = ['/v1/stream/notes', { 'content-type': 'text/plain' }];
  expect((await fetch(node.httpUrl + path, { method: 'PUT', headers: type, body: 'a'.repeat(5_000) })).status).toBe(
    201,
  );
  const [plain, compressed] = [await read(path, {}), await read(path, GZIP)];
  const etag = compressed.headers.etag!;
  expect(gunzipSync(compressed.body)).toEqual(plain.body);
  expect(etag).not.toBe(plain.headers.etag);
  const cached = await read(path, { ...GZIP, 'if-none-match': etag });
  expect(cached).toMatchObject({ status: 304, headers: { etag, vary: 'accept-encoding' } });
  const append = { method: 'POST', headers: { ...type, 'if-match': etag }, body: 'b' };
  expect((await fetch(node.httpUrl + path, append)).status).toBe(204);
  expect((await fetch(node.httpUrl + path, append)).status).toBe(412);
});
