/** Input over HTTP is honored, refused or warned about, but never changed or ignored silently. */
// @module-tag slow
import { afterEach, beforeEach, expect, test } from 'vitest';
import { closeAll } from './support/closing.ts';
import { call, node, startNode } from './support/real-node.ts';

const TOPIC = '/v1/topics/mails';
const QUEUE = `${TOPIC}/queues/send`;
const ONE = { records: [{ value: 'hello' }] };
const LARGE = '1234567890123456789';

beforeEach(async () => {
  await startNode();
  await call('POST /v1/topics', { name: 'mails', streams: true });
  await call(`POST ${TOPIC}/queues`, { queue: 'send', history: true, backoffMs: [60_000] });
});
afterEach(closeAll);

async function send(request: string, body: string): Promise<{ status: number; text: string; warning: string | null }> {
  const [method, path] = request.split(' ') as [string, string];
  const response = await fetch(node.httpUrl + path, { method, body, headers: { 'content-type': 'application/json' } });
  return { status: response.status, text: await response.text(), warning: response.headers.get('logdrive-warning') };
}

/** Enqueues a job for each name, and takes them. */
async function lease(...names: string[]): Promise<object[]> {
  for (const name of names) await call(`POST ${TOPIC}/jobs?name=${name}`, ONE);
  const { jobs } = (await call(`POST ${QUEUE}/take`, { worker: 'w', max: names.length, waitMs: 5_000 })).json;
  return jobs.map(({ partition, offset, grant }: Record<string, number>) => ({ partition, offset, grant }));
}

const statusOf = async (name: string): Promise<object> => (await call(`GET ${QUEUE}/result?name=${name}`)).json;
const statusTextOf = async (name: string): Promise<string> =>
  (await fetch(`${node.httpUrl}${QUEUE}/result?name=${name}`)).text();
/** JSON in which LARGE is a number. */
const withLarge = (body: object): string => JSON.stringify(body).replaceAll(`"${LARGE}"`, LARGE);

test('a result keeps its digits, and one that overflows is omitted without the others of its request', async () => {
  const [a, b] = await lease('a', 'b');
  const settle = [
    { ...a, result: { ids: [LARGE], id: 2 ** 53, text: `id:${LARGE}` } },
    { ...b, result: ['overflow'] },
  ];
  const body = withLarge({ worker: 'w', settle }).replace('"overflow"', '1e999');
  expect(await send(`POST ${QUEUE}/take`, body)).toMatchObject({ status: 200, warning: null });
  expect(await statusTextOf('a')).toContain(`"result":{"ids":[${LARGE}],"id":9007199254740992,"text":"id:${LARGE}"}`);
  expect(await statusOf('b')).toMatchObject({ state: 'completed', resultOmitted: 'not JSON' });
});

test('progress and answers keep their digits, and are refused if they overflow', async () => {
  const [job] = await lease('a');
  const renewal = withLarge({ worker: 'w', held: [{ ...job, progress: LARGE }] });
  expect(await send(`POST ${QUEUE}/take`, renewal.replace(LARGE, '1e999'))).toMatchObject({ status: 400 });
  expect(await send(`POST ${QUEUE}/take`, renewal)).toMatchObject({ status: 200, warning: null });
  expect(await statusTextOf('a')).toContain(`"progress":${LARGE}`);
  const answer = withLarge({ job: 'a', byName: true, name: 'id', value: LARGE });
  expect(await send(`POST ${QUEUE}/answers`, answer.replace(LARGE, '1e999'))).toMatchObject({ status: 400 });
  expect(await send(`POST ${QUEUE}/answers`, answer)).toMatchObject({ status: 200, warning: null });
  // The two answers would be the same if they were rounded.
  expect(await send(`POST ${QUEUE}/answers`, answer.replace('789', '788'))).toMatchObject({ status: 412 });
});

test('null stands for an unset list, error or result, except as the result of a success', async () => {
  const [a, b, c] = (await lease('a', 'b', 'c')).map((job) => ({ ...job, error: null, result: null }));
  const settle = [a, { ...b, how: 'reject' }, { ...c, resultOmitted: 'too large' }];
  expect((await call(`POST ${QUEUE}/take`, { worker: 'w', held: null, settle })).json.notHeld).toEqual([]);
  expect(await statusOf('a')).toMatchObject({ state: 'completed', result: null });
  expect(await statusOf('c')).toMatchObject({ resultOmitted: 'too large' });
  expect((await call(`POST ${QUEUE}/settings`, { paused: true, backoffMs: null })).json.backoffMs).toEqual([60_000]);
});

test('a name or key in a query must be UTF-8', async () => {
  for (const request of [`POST ${TOPIC}/jobs?name`, `GET ${QUEUE}/result?name`, `GET ${QUEUE}/search?key`]) {
    expect((await call(`${request}=K%FCche`)).json.detail).toMatch(/^(name|key) is not valid UTF-8/);
    for (const name of ['K%C3%BCche', 'K%EF%BF%BDche', '100%', '%EF%BF%BD%'])
      expect((await call(`${request}=${name}`, request.startsWith('POST') ? ONE : undefined)).status).toBe(200);
  }
});

test('half a surrogate pair does not name the job that has U+FFFD in its place', async () => {
  await lease('a%EF%BF%BD');
  const name = 'a\ud800';
  expect.soft((await call(`POST ${QUEUE}/answers`, { job: name, byName: true, name: 'n', value: 1 })).status).toBe(400);
  expect.soft((await call(`POST ${QUEUE}/drop`, { name })).status).toBe(400);
});

test('an upgrade refuses unknown fields, and accepts a body that says nothing', async () => {
  for (const body of ['{"dryRun": true}', 'dryRun=true'])
    expect((await send('POST /v1/cluster/upgrade', body)).status).toBe(400);
  for (const body of ['', '{ }\n', 'null'])
    expect(await send('POST /v1/cluster/upgrade', body)).toMatchObject({ status: 200, warning: null });
});

test('an optional body may be null', async () => {
  expect(await send('POST /v1/cluster/balance', 'null')).toMatchObject({ status: 202, warning: null });
});

test('an operation that ignores a body warns about it', async () => {
  const warning = expect.stringContaining('ignored');
  expect(await send(`POST ${TOPIC}/partitions/0/snapshot`, '{"force": true}')).toMatchObject({ status: 200, warning });
  expect(await send(`DELETE ${QUEUE}`, '{"force": true}')).toMatchObject({ status: 204, warning });
  expect(await send(`DELETE ${TOPIC}`, '{}')).toMatchObject({ status: 204, warning: null });
});

test('a syntax error has a position, and does not quote the body', async () => {
  const { text } = await send('POST /v1/topics', '{\n  "name": secret\n}');
  expect(JSON.parse(text).detail).toBe(
    'the body is not valid JSON in UTF-8: unexpected character at line 2, column 11',
  );
});

test('every route that appends says how to send a bare JSON value', async () => {
  for (const path of ['jobs', 'records', 'records?deliverAfterMs=1', 'streams/a'])
    for (const body of ['{"to": "ann"}', '[1]', '"text"', 'null'])
      expect((await send(`POST ${TOPIC}/${path}`, body)).text).toContain('Content-Type: application/octet-stream');
});
