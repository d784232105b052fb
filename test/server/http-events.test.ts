/** `ifVersions`, folds and the last records of a stream over HTTP. */
// @module-tag slow
import { afterAll, beforeAll, expect, test } from 'vitest';
import { closeAll } from './support/closing.ts';
import { call, node, OPEN, startNode } from './support/real-node.ts';

interface Answer {
  readonly status: number;
  readonly values: string;
  readonly [member: string]: unknown;
}

beforeAll(async () => {
  await startNode(OPEN);
  await call('POST /v1/topics', { name: 'shows', streams: true });
  await call('POST /v1/topics', { name: 'spread', streams: true, partitions: 2, retention: { maxAgeMs: 1e9 } });
});
afterAll(closeAll);

async function send(request: string, body?: object, headers: Record<string, string> = {}): Promise<Answer> {
  const [method, path] = request.split(' ') as [string, string];
  const content = body && { body: JSON.stringify(body), headers: { 'content-type': 'application/json', ...headers } };
  const response = await fetch(`${node.httpUrl}/v1/topics/${path}`, { method, ...content });
  const json = JSON.parse((await response.text()) || '{}');
  const records: readonly { value: string }[] = Array.isArray(json.records) ? json.records : [];
  return { ...json, status: response.status, values: records.map(({ value }) => value).join('') };
}

const recordsFor = (...keys: string[]) => keys.map((key) => ({ key, value: key }));
const fill = (stream: string, values: string): Promise<Answer> =>
  send(`POST shows/streams/${stream}`, { records: [...values].map((value) => ({ value })) });

test('a batch with ifVersions is appended once, and a retry is a duplicate', async () => {
  const body = { records: recordsFor('a', 'b'), ifVersions: { a: 'new', b: 'new' } };
  const producer = { 'producer-id': 'shop', 'producer-epoch': '0', 'producer-seq': '0' };
  const { offset, etags } = await send('POST shows/records', body, producer);
  expect(etags).toEqual({ a: (await send('GET shows/streams/a')).etag, b: (await send('GET shows/streams/b')).etag });
  expect(await send('POST shows/records', body, producer)).toMatchObject({ offset, etags, duplicate: true });
  const longer = { records: recordsFor('a', 'b', 'c'), ifVersions: { c: 'new' } };
  expect(await send('POST shows/records', longer, producer)).toMatchObject({ code: 'INVALID' });
  // @compat 0.12.0: its Python client sends numbers.
  const stale = await send('POST shows/records', { ...body, ifVersions: { a: offset, b: offset } });
  expect(JSON.stringify(stale)).toMatch(/VERSION_CONFLICT.*"records":"1"/);
  expect((await send('GET shows/records')).values).toBe('ab');
});

test.for([
  ['shows/records', null],
  ['shows/records', {}],
  ['shows/records', { x: '1' }],
  ['shows/records', { z: 'new' }],
  ['shows/records?deliverAfterMs=1000', { x: 'new' }],
  ['shows/streams/x', { x: 'new' }],
  ['spread/records', { x: 'new' }],
] as const)('POST %s refuses the ifVersions %j', async ([path, ifVersions]) => {
  expect(await send(`POST ${path}`, { records: recordsFor('x', 'y'), ifVersions })).toMatchObject({ code: 'INVALID' });
  expect((await send('GET shows/streams/x/info')).status).toBe(404);
});

test('a fold continues after a snapshot, and starts again after a deletion', async () => {
  const fold = (query = ''): Promise<Answer> => send(`GET shows/streams/f/fold${query}`);
  expect(await fold()).toMatchObject({ values: '', version: 'new', isResumed: false });
  const { version } = await fill('f', 'ab');
  const { cursor, ...first } = await fold();
  expect(first).toMatchObject({ values: 'ab', version });
  expect(await fold(`?from=${cursor}`)).toMatchObject({ values: '', version, cursor, isResumed: true });
  await fill('f', 'c');
  expect(await fold(`?from=${cursor}`)).toMatchObject({ values: 'c', isResumed: true });
  await send('DELETE shows/streams/f');
  await fill('f', 'd');
  expect(await fold(`?from=${cursor}`)).toMatchObject({ values: 'd', isResumed: false });
  expect(await fold(`?next=${cursor}`)).toMatchObject({ code: 'TRIMMED' });
  for (const query of ['?from=x', '?complete=no', `?from=${cursor}&next=${cursor}`]) {
    expect(await fold(query)).toMatchObject({ code: 'INVALID' });
  }
});

test('only an incomplete fold accepts a retention limit', async () => {
  expect(await send('GET spread/streams/f/fold')).toMatchObject({ code: 'INVALID' });
  expect(await send('GET spread/streams/f/fold?complete=false')).toMatchObject({ status: 200 });
});

test('the last records come as a page, and as events that a reconnect continues', async () => {
  const { version } = await fill('l', 'abcd');
  await send('POST shows/streams/l/close', {});
  expect((await send('GET shows/streams/l?last=2')).values).toBe('cd');
  expect((await send(`GET shows/streams/l?last=9&before=${version}`)).values).toBe('abc');
  for (const query of ['last=0', 'last=1001', 'before=1', 'last=1&after=0', 'last=1&from=earliest']) {
    expect(await send(`GET shows/streams/l?${query}`)).toMatchObject({ code: 'INVALID' });
  }
  const events = async (headers = {}): Promise<string> => {
    const init = { headers: { accept: 'text/event-stream', ...headers } };
    return await (await fetch(`${node.httpUrl}/v1/topics/shows/streams/l?last=2`, init)).text();
  };
  const valuesIn = (text: string): string[] => [...text.matchAll(/"value":"(.)"/g)].map(([, value]) => value!);
  const all = await events();
  expect(valuesIn(all)).toEqual(['c', 'd']);
  expect(valuesIn(await events({ 'last-event-id': /id: (.+)\ndata/.exec(all)![1] }))).toEqual(['d']);
});
