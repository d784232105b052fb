/** Deleted is deleted: for every interface, in lists, after a trim, for sources of forks, and when the time is over. */
// @module-tag slow
import { afterEach, beforeEach, expect, test } from 'vitest';
import { type Client, utf8 } from '../../../src/client/index.ts';
import { type TestBroker, testBroker } from '../../../src/testing/index.ts';
import { eventually } from '../../support/eventually.ts';

const MINUTE = 60_000;
let broker: TestBroker;
let client: Client;
let url: string;

beforeEach(async () => {
  broker = await testBroker({ listen: true });
  client = broker.client();
  url = `${new URL(String(broker.url).replace(/^ws/, 'http')).origin}/v1`;
  await client.admin.createTopic({ name: 'streams', streams: true });
});
afterEach(() => broker.stop());

async function send(
  method: string,
  path: string,
  headers: Record<string, string> = {},
  body?: string,
): Promise<number> {
  const type = { 'content-type': 'text/plain' };
  const response = await fetch(`${url}/stream/${path}`, {
    method,
    headers: { ...type, ...headers },
    body: body ?? null,
  });
  return response.status;
}

/** What each interface has of a stream. */
async function traces(name: string): Promise<readonly unknown[]> {
  const stream = client.topic('streams', utf8).stream(name);
  const found: unknown[] = [];
  for await (const { value } of stream.read({ follow: false })) found.push(value);
  for await (const listed of client.admin.listStreams('streams')) if (listed.stream === name) found.push('listed');
  const info = await stream.info().catch((error) => error);
  if (info.code !== 'NOT_FOUND' && info.isDeleted !== true) found.push(info);
  const { records } = (await (await fetch(`${url}/topics/streams/streams/${name}`)).json()) as { records: unknown[] };
  return [...found, ...records];
}

test('a source that was deleted is read by its forks alone, and goes with the last of them', async () => {
  await send('PUT', 'source', {}, 'private');
  await send('PUT', 'fork', { 'stream-forked-from': '/v1/stream/source' });
  expect(await traces('source')).toHaveLength(4);
  expect(await send('DELETE', 'source')).toBe(204);
  expect(await traces('source')).toEqual([]);
  expect([await send('GET', 'source'), await send('PUT', 'source')]).toEqual([410, 409]);
  expect(await (await fetch(`${url}/stream/fork`)).text()).toBe('private');
  expect(await send('DELETE', 'fork')).toBe(204);
  await broker.advance(2 * MINUTE);
  expect([await send('GET', 'source'), await send('PUT', 'source')]).toEqual([404, 201]);
});

test('a source whose time is over is read by its forks alone', async () => {
  await send('PUT', 'source', { 'stream-ttl': '90' }, 'private');
  await send('PUT', 'fork', { 'stream-forked-from': '/v1/stream/source', 'stream-ttl': '100000' });
  expect(await traces('source')).toHaveLength(4);
  await broker.advance(4 * MINUTE);
  expect(await traces('source')).toEqual([]);
  expect(await send('PUT', 'source')).toBe(409);
  expect(await (await fetch(`${url}/stream/fork`)).text()).toBe('private');
});

test('thousands of streams whose time is over end together', async () => {
  const topic = client.topic('streams', utf8);
  // As PUT begins them.
  const headers = { 'logdrive.stream': 'create', 'content-type': 'text/plain', 'stream-ttl': '60' };
  await Promise.all(Array.from({ length: 2_500 }, (_, at) => topic.append({ key: `${at}`, value: '', headers })));
  const count = async (): Promise<number> => {
    let found = 0;
    for await (const _ of client.admin.listStreams('streams')) found += 1;
    return found;
  };
  expect(await count()).toBe(2_500);
  await broker.advance(2 * MINUTE);
  expect(await count()).toBe(0);
});

test.each([{ 'stream-ttl': '90' }, { 'stream-expires-at': 'soon' }])(
  'a stream with %o ends by itself',
  async (life) => {
    const expiresAt = new Date(Date.now() + 90_000).toISOString();
    const headers = 'stream-expires-at' in life ? { 'stream-expires-at': expiresAt } : life;
    expect(await send('PUT', 'short', headers, 'private')).toBe(201);
    expect(await send('PUT', 'long', {}, 'stays')).toBe(201);
    expect(await traces('short')).toHaveLength(4);
    await broker.advance(4 * MINUTE);
    expect(await traces('short')).toEqual([]);
    expect(await send('GET', 'long')).toBe(200);
  },
);

test.each(['sse', 'long-poll'])('a stream with a short life stays while a reader waits by %s', async (live) => {
  expect(await send('PUT', 'short', { 'stream-ttl': '8' }, 'here')).toBe(201);
  const end = async (): Promise<string | null> =>
    (await fetch(`${url}/stream/short`, { method: 'HEAD' })).headers.get('stream-next-offset');
  const offset = await end();
  await broker.advance(2_000);
  const reading = new AbortController();
  // The garbage collector would cancel a response that nobody reads.
  fetch(`${url}/stream/short?live=${live}&offset=${offset}`, { signal: reading.signal })
    .then((response) => response.text())
    .catch(() => undefined);
  await eventually(async () => (await end()) !== offset, { what: 'the reader has prolonged the life of the stream' });
  for (let seconds = 0; seconds < 16; seconds += 1) {
    await broker.advance(1_000);
    // What the node does over HTTP takes real time.
    expect(await send('HEAD', 'short')).toBe(200);
  }
  reading.abort();
  // The node notices in real time that the reader is gone.
  const isOver = async (): Promise<boolean> => {
    await broker.advance(4 * MINUTE);
    return (await send('HEAD', 'short')) === 404;
  };
  await eventually(isOver, { what: 'the stream to end without its reader' });
});

test.each([false, true])('a path is free again after a trim of the topic; closed before: %s', async (isClosed) => {
  await send('PUT', 'report', isClosed ? { 'stream-closed': 'true' } : {}, 'old');
  await client.admin.trim('streams', (await client.topic('streams').tail()).offset);
  expect(await send('GET', 'report')).toBe(404);
  expect(await send('PUT', 'report', {}, 'new')).toBe(201);
  expect(await send('POST', 'report', {}, ' and more')).toBe(204);
  expect(await (await fetch(`${url}/stream/report`)).text()).toBe('new and more');
});

test('a reader that is behind gets the end of the deleted stream, and nothing of the next one', async () => {
  const stream = client.topic('streams', utf8).stream('chat');
  // More than a reader that waits for its consumer has in memory.
  const PARTS = 40;
  for (let part = 0; part < PARTS; part += 1) await stream.append(`old ${part}`.padEnd(500_000));
  const seen: string[] = [];
  for await (const { value } of stream.read()) {
    if (seen.length === 0) {
      await stream.delete();
      await stream.append('new');
    }
    seen.push(value.trim());
  }
  expect(seen).not.toContain('new');
  expect(await traces('chat')).toContain('new');
});

test('a list has each stream once, also those that are written to meanwhile', async () => {
  const topic = client.topic('streams', utf8);
  const names = Array.from({ length: 2_500 }, (_, at) => `chat-${at}`);
  await Promise.all(names.map((key) => topic.append({ key, value: 'hello' })));
  const listed: string[] = [];
  for await (const { stream } of client.admin.listStreams('streams')) {
    if (listed.length % 500 === 0) for (const at of [0, 1, 2_499]) await topic.stream(names[at]!).append('more');
    listed.push(stream);
  }
  expect(listed.sort()).toEqual(names.sort());
});

test('a writer appends what is larger than a batch, and refuses only the value that is too large', async () => {
  const stream = client.topic('streams', utf8).stream('answer');
  const writer = stream.writer();
  for (let value = 0; value < 20; value += 1) writer.write(`${value}`.padEnd(900_000));
  await writer.flush();
  expect(() => writer.write('x'.repeat(2 ** 21))).toThrow(expect.objectContaining({ code: 'TOO_LARGE' }));
  writer.write('end'.padEnd(900_000));
  await writer.close();
  expect(await stream.info()).toMatchObject({ records: 21, isClosed: true });
});
