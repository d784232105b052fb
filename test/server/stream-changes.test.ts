/** What HTTP clients see of a stream after it was trimmed or deleted, and of the reserved paths. */
import { afterEach, beforeEach, expect, test } from 'vitest';
import { closeAll } from './support/closing.ts';
import { call, node, startNode } from './support/real-node.ts';

const STREAM = '/v1/topics/streams/streams/notes';

const durable = (method: string, body?: string, headers: Record<string, string> = {}): Promise<Response> =>
  fetch(`${node.httpUrl}/v1/stream/notes`, { method, headers, ...(body !== undefined && { body }) });

beforeEach(async () => {
  await startNode();
  await durable('PUT', 'address, ');
  await durable('POST', 'greeting');
});
afterEach(closeAll);

test('a trim changes the ETag of a Durable Stream', async () => {
  const headers = { 'if-none-match': (await durable('GET')).headers.get('etag')! };
  expect((await durable('GET', undefined, headers)).status).toBe(304);
  const { earliest } = (await call(`GET ${STREAM}/info`)).json;
  await call(`POST ${STREAM}/trim`, { before: earliest + 1 });
  const changed = await durable('GET', undefined, headers);
  expect([changed.status, await changed.text()]).toEqual([200, 'greeting']);
});

test('an EventSource ends after the event delete, even when the name is in use again', async () => {
  const follow = (query: string, headers = {}): Promise<Response> =>
    fetch(node.httpUrl + STREAM + query, { headers: { accept: 'text/event-stream', ...headers } });
  const events = await follow('');
  await call(`DELETE ${STREAM}`);
  const id = /id: (.+)\nevent: delete/.exec(await events.text())![1];
  expect((await follow('', { 'last-event-id': id })).status).toBe(204);
  await fetch(`${node.httpUrl}${STREAM}?close=true`, { method: 'POST', body: 'new' });
  expect((await follow('', { 'last-event-id': id })).status).toBe(204);
  // A program may ask for the next stream of that name.
  expect(await (await follow(`?after=${Number(id!.split('.')[1]) - 1}`)).text()).toContain('"new"');
});

test('a reader that was away while its stream was deleted and created again learns of the deletion', async () => {
  const { after, cursor } = (await call(`GET ${STREAM}?from=earliest`)).json;
  await call(`DELETE ${STREAM}`);
  await fetch(`${node.httpUrl}${STREAM}?close=true`, { method: 'POST', body: 'new' });
  const page = (await call(`GET ${STREAM}?from=${cursor}`)).json;
  expect(page).toMatchObject({ records: [], isClosed: false, isDeleted: true });
  for (const [query, id] of [
    ['', after],
    ['?from=earliest', cursor],
  ]) {
    const headers = { accept: 'text/event-stream', 'last-event-id': String(id) };
    const events = await (await fetch(node.httpUrl + STREAM + query, { headers })).text();
    expect(events).toContain('event: delete');
    expect(events).not.toContain('"new"');
  }
  for (const start of [`from=${page.cursor}`, 'from=earliest', `after=${after}`]) {
    const { json } = await call(`GET ${STREAM}?${start}`);
    expect(json).toMatchObject({ records: [{ value: 'new' }] });
    expect(json).not.toHaveProperty('isDeleted');
  }
});

test('a request for a subscription does not become a stream', async () => {
  const path = '/v1/stream/__ds/subscriptions/mails';
  expect(await call(`PUT ${path}`, { type: 'webhook' })).toMatchObject({ status: 501, json: { code: 'UNSUPPORTED' } });
  expect((await call(`GET ${path}`)).status).toBe(404);
});

test.each([
  ['application/json', '{"type":"note"}'],
  ['application/json', ''],
  ['text/plain', '{"type":"webhook"}'],
])('another request under that path creates a stream: %s %s', async (type, body) => {
  const url = `${node.httpUrl}/v1/stream/__ds/subscriptions/mails`;
  expect((await fetch(url, { method: 'PUT', headers: { 'content-type': type }, body })).status).toBe(201);
});
