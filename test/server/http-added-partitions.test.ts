/** Partitions are added after a node has placed the records of a request. */
// @module-tag slow
import { request } from 'node:http';
import { json } from 'node:stream/consumers';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { partitionOfKey } from '../../src/protocol/index.ts';
import { Placement } from '../../src/server/http/placement.ts';
import { eventually } from '../support/eventually.ts';
import { closeAll } from './support/closing.ts';
import { call, node, startNode } from './support/real-node.ts';

const ALL = [0, 1, 2, 3];
const homeOf = (key: string): number => partitionOfKey(Buffer.from(key), ALL.length);
const RECORDS = [...'abcdefghabcdefgh'].map((key, at) => ({ key, value: `${key}${at}` }));
const MOVING = RECORDS.find(({ key }) => homeOf(key) > 1)!;

beforeEach(() => startNode());
afterEach(closeAll);
afterEach(() => vi.restoreAllMocks());

const grow = (): Promise<unknown> => call('POST /v1/topics/t/partitions', { partitions: ALL.length });

/** The topic grows as soon as the next request has read its partition count. */
function growAfterLookup(): void {
  const { of } = Placement;
  vi.spyOn(Placement, 'of').mockImplementationOnce((...parts) => of(...parts).finally(grow));
}

async function valuesIn(partition: number): Promise<string[]> {
  const { records } = (await call(`GET /v1/topics/t/records?partition=${partition}`)).json;
  return records.map(({ value }: { value: string }) => value);
}

async function expectPlaced(records: typeof RECORDS): Promise<void> {
  expect(await Promise.all(ALL.map(valuesIn))).toEqual(
    ALL.map((partition) => records.filter(({ key }) => homeOf(key) === partition).map(({ value }) => value)),
  );
}

test.each([
  { route: 'records', field: 'records', records: RECORDS, partitions: 1 },
  { route: 'records', field: 'records', records: RECORDS, partitions: 2 },
  { route: 'jobs', field: 'jobs', records: RECORDS, partitions: 2 },
  { route: 'jobs', field: 'records', records: [MOVING], partitions: 1 },
])('$field sent to /$route follow their keys from $partitions partitions', async (row) => {
  await call('POST /v1/topics', { name: 't', partitions: row.partitions });
  growAfterLookup();
  expect((await call(`POST /v1/topics/t/${row.route}`, { [row.field]: row.records })).status).toBeLessThan(300);
  await expectPlaced(row.records);
});

test('a client that names an outdated count is refused, and a concurrent request without a count is not', async () => {
  await call('POST /v1/topics', { name: 't' });
  await grow();
  const post = (value: string, headers: object): Promise<Response> =>
    fetch(`${node.httpUrl}/v1/topics/t/records?partition=0`, {
      method: 'POST',
      headers: { 'content-type': 'application/json', ...headers },
      body: JSON.stringify({ records: [{ key: MOVING.key, value }] }),
    });
  const [explicit, placed] = await Promise.all([post('explicit', {}), post('placed', { 'logdrive-placed-by': '1' })]);
  expect(explicit.status).toBe(200);
  expect(await placed.json()).toMatchObject({ code: 'INVALID', outcome: 'none', partitions: 4 });
  expect(await valuesIn(0)).toEqual(['explicit']);
});

test('an open NDJSON body continues with the new count', async () => {
  await call('POST /v1/topics', { name: 't' });
  const headers = { 'content-type': 'application/x-ndjson' };
  const post = request(`${node.httpUrl}/v1/topics/t/records`, { method: 'POST', headers });
  const answer = new Promise((resolve) => post.on('response', (response) => resolve(json(response))));
  const lines = (records: typeof RECORDS): string => records.map((record) => `${JSON.stringify(record)}\n`).join('');
  const first = RECORDS.find(({ key }) => homeOf(key) === 0)!;
  post.write(lines([first]));
  await eventually(async () => (await valuesIn(0)).length === 1, { what: 'the first line' });
  await grow();
  post.write(lines(RECORDS));
  await eventually(async () => (await valuesIn(homeOf(MOVING.key))).length > 0, { what: 'the lines after the growth' });
  post.end(lines(RECORDS));
  expect(await answer).toMatchObject({ count: 1 + 2 * RECORDS.length });
  await expectPlaced([first, ...RECORDS, ...RECORDS]);
});

test('an NDJSON body that names its count reports the lines that were stored before the growth', async () => {
  await call('POST /v1/topics', { name: 't' });
  const headers = { 'content-type': 'application/x-ndjson', 'logdrive-placed-by': '1' };
  const post = request(`${node.httpUrl}/v1/topics/t/records?partition=0`, { method: 'POST', headers });
  const answer = new Promise((resolve) => post.on('response', (response) => resolve(json(response))));
  post.write('{"value":"before"}\n');
  await eventually(async () => (await valuesIn(0)).length === 1, { what: 'the first line' });
  await grow();
  post.end('{"value":"after"}\n');
  expect(await answer).toMatchObject({ code: 'INVALID', outcome: 'unknown', partitions: 4, appended: 1 });
  expect(await valuesIn(0)).toEqual(['before']);
});

test('delayed records cannot name a count, because their partition is not checked now', async () => {
  await call('POST /v1/topics', { name: 't' });
  const url = `${node.httpUrl}/v1/topics/t/records?partition=0&deliverAfterMs=1000`;
  const response = await fetch(url, { method: 'POST', headers: { 'logdrive-placed-by': '1' }, body: 'a' });
  expect(await response.json()).toMatchObject({ code: 'INVALID', outcome: 'none' });
});
