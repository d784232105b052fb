/** Entity tags and event ids over HTTP, after a restore has given the offset of a lost record to a new one. */
// @module-tag slow
import { afterAll, beforeAll, expect, test } from 'vitest';
import { type TestBroker, testBroker } from '../../src/testing/index.ts';
import { AS_RESTORE, Scene } from '../tools/backup/support/scene.ts';

const STREAM = '/streams/show';
/** Starts without `from`. */
const FOLLOWED = ['/records', '/records?partition=0&offset=0', STREAM, `${STREAM}?after=0`];

let brokers: readonly TestBroker[];
let restored: string;
let lost: string;
let current: string;
/** For each path, the ids of the last surviving record and of the lost one. */
const ids = new Map<string, readonly string[]>();

const topicUrlOf = ({ url }: TestBroker): string =>
  `${url!.replace(/^ws/, 'http').replace(/\/v1.*|\/$/, '')}/v1/topics/shows`;

function send(request: string, headers: Record<string, string> = {}, body?: string, base = restored) {
  const [method, path] = request.split(' ') as [string, string];
  return fetch(base + path, { method, headers, ...(body !== undefined && { body }) });
}

async function append(base: string, value: string): Promise<string> {
  const response = await send(`POST ${STREAM}`, {}, value, base);
  const { etag } = (await response.json()) as { etag: string };
  expect(response.headers.get('etag')).toBe(`"${etag}"`);
  return etag;
}

/** Returns the text up to the event that has `last`. */
async function eventsUntil(last: string, path: string, id: string, base = restored): Promise<string> {
  const { body } = await send(`GET ${path}`, { accept: 'text/event-stream', 'last-event-id': id }, undefined, base);
  let text = '';
  for await (const chunk of body!) {
    text += Buffer.from(chunk).toString();
    if (text.includes(last)) break;
  }
  return text;
}

beforeAll(async () => {
  brokers = [await testBroker({ listen: true }), await testBroker({ listen: true })];
  const [eu, us] = brokers as [TestBroker, TestBroker];
  await using scene = await Scene.start();
  const source = topicUrlOf(eu);
  restored = topicUrlOf(us);
  await eu.client().admin.createTopic({ name: 'shows', streams: true });
  for (const value of ['planned', 'opened']) await append(source, value);
  await scene.save('backup', { client: eu.client() });
  lost = await append(source, 'ann');
  for (const path of FOLLOWED) {
    const events = (await eventsUntil('"ann"', path, '', source)).matchAll(/id: (.+)\ndata/g);
    ids.set(path, [...events].map(([, id]) => id!).slice(-2));
  }
  await scene.restore('backup', { client: us.client(AS_RESTORE) });
  current = await append(restored, 'bob');
});
afterAll(() => Promise.all(brokers.map((broker) => broker.stop())));

test.each(FOLLOWED)('the event id of %s resumes before the fork, and names the fork beyond it', async (path) => {
  const [survivor, beyond] = ids.get(path) as [string, string];
  expect((await eventsUntil('"bob"', path, survivor)).match(/^data: /gm)).toHaveLength(1);
  const refused = await send(`GET ${path}`, { accept: 'text/event-stream', 'last-event-id': beyond });
  expect([refused.status, await refused.text()]).toEqual([412, expect.stringMatching(/STALE_TOKEN.*resumeFrom/)]);
  const withIdleEvents = `${path}${path.includes('?') ? '&' : '?'}idle=true`;
  expect(await eventsUntil('}\n\n', withIdleEvents, beyond)).toMatch(/event: problem\ndata: .*STALE_TOKEN/);
});

test('an offset resumes a stream but not a topic, and the next ids are cursors', async () => {
  const text = await eventsUntil('"bob"', STREAM, '1');
  expect([...text.matchAll(/id: (.+)\ndata/g)].map(([, each]) => each)).toEqual([expect.stringMatching(/^0\.3\./)]);
  expect((await send('GET /records', { accept: 'text/event-stream', 'last-event-id': '1' })).status).toBe(400);
});

test('HEAD, info, a page, a list, a conflict and a fold have the tag of the append', async () => {
  expect((await send(`HEAD ${STREAM}`)).headers.get('etag')).toBe(`"${current}"`);
  for (const part of ['info', 'fold']) {
    expect(await (await send(`GET ${STREAM}/${part}`)).json()).toMatchObject({ version: 2, etag: current });
  }
  expect(await (await send(`GET ${STREAM}`)).json()).toMatchObject({ etag: current });
  expect(await (await send('GET /streams')).json()).toMatchObject({ streams: [{ etag: current }] });
  for (const request of [`POST ${STREAM}`, `DELETE ${STREAM}`]) {
    const conflict = await send(request, { 'if-match': `"${lost}"` }, request.startsWith('POST') ? 'late' : undefined);
    expect(await conflict.text()).toContain(`"etag":"${current}"`);
  }
  expect(await (await send('GET /streams/other/fold')).json()).toMatchObject({ etag: 'new' });
  expect((await send('POST /streams/other', { 'if-match': '"new"' }, 'a')).status).toBe(200);
});

test('the lost tag gets 412 in If-Match and in a body, and the current one is accepted', async () => {
  const json = { 'content-type': 'application/json' };
  const requests = [
    [`GET ${STREAM}`, undefined],
    [`POST ${STREAM}`, '{"records":[{"value":"late"}]}'],
    [`POST ${STREAM}/close`, undefined],
    [`POST ${STREAM}/trim`, '{"before":1}'],
    [`DELETE ${STREAM}`, undefined],
    [`DELETE ${STREAM}`, '{"ifVersion":2}'],
  ] as const;
  for (const [request, body] of requests) {
    expect((await send(request, { ...json, 'if-match': `"${lost}"` }, body)).status, request).toBe(412);
  }
  const inBody = (ifVersion: string | number) => JSON.stringify({ before: 0, ifVersion });
  expect((await send(`POST ${STREAM}/trim`, json, inBody(lost))).status).toBe(412);
  expect((await send(`POST ${STREAM}/trim`, { ...json, 'if-match': '"2"' }, inBody(lost))).status).toBe(412);
  const batch = JSON.stringify({ records: [{ key: 'show', value: 'late' }], ifVersions: { show: lost } });
  expect((await send('POST /records', json, batch)).status).toBe(412);

  const matches = { ...json, 'if-match': `"${lost}", "${current}"` };
  expect((await send(`POST ${STREAM}/trim`, matches, inBody(2))).status).toBe(200);
  expect((await send(`POST ${STREAM}/trim`, { ...json, 'if-match': '"2"' }, inBody(current))).status).toBe(200);
  expect((await send(`POST ${STREAM}`, { 'if-match': `"${current}"` }, 'paid')).status).toBe(200);
});
