/** Which partition records go to over HTTP, and what the answer says of several. */
// @module-tag slow
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { decodeRecords, LogError, partitionOfKey } from '../../src/protocol/index.ts';
import { closeAll } from './support/closing.ts';
import { type Answer, call, expectProblem, listener, openUsual } from './support/test-http.ts';

const PARTITIONS = 6;
const home = (key: string): number => partitionOfKey(Buffer.from(key), PARTITIONS);
const keys = Array.from({ length: 20 }, (_, at) => `user-${at}`);
const [first, second] = [keys[0]!, keys.find((key) => home(key) !== home(keys[0]!) && home(key) !== 0)!];

beforeEach(async () => {
  await openUsual();
  listener.broker.addTopic('wide', PARTITIONS);
});
afterEach(closeAll);

const json = (records: unknown, query = '', headers = {}): Promise<Answer> =>
  call('POST', `/v1/topics/wide/records${query}`, { body: { records }, headers });
const ndjson = (records: readonly unknown[], headers = {}): Promise<Answer> =>
  call('POST', '/v1/topics/wide/records', {
    body: records.map((record) => `${JSON.stringify(record)}\n`).join(''),
    headers: { 'content-type': 'application/x-ndjson', ...headers },
  });

/** Values by partition, as they were appended. */
function stored(): Record<number, string[]> {
  const values: Record<number, string[]> = {};
  for (const { partition, batch } of listener.broker.appends) {
    values[partition] ??= [];
    for (const { value } of decodeRecords(batch)) values[partition].push(Buffer.from(value).toString());
  }
  return values;
}

describe.each([
  ['JSON', json],
  ['NDJSON', (records: readonly unknown[]) => ndjson(records)],
] as const)('%s', (_, post) => {
  test('a record goes where the client library would send its key, and the answer names that partition', async () => {
    for (const key of keys) expect((await post([{ key, value: 'v' }])).json).toMatchObject({ partition: home(key) });
    expect((await post([{ keyBase64: '/w==', value: 'v' }])).json).toMatchObject({
      partition: partitionOfKey(new Uint8Array([0xff]), PARTITIONS),
    });
  });

  test('a record without a key goes to partition 0', async () => {
    expect((await post([{ value: 'v' }, { value: 'w', key: null }])).json).toMatchObject({ partition: 0, count: 2 });
  });

  test('records for several partitions form one ordered batch each, and the response has all offsets', async () => {
    const records = [first, second, first, second].map((key, at) => ({ key, value: `${key} ${at}` }));
    const { json: answer, status } = await post(records);
    expect(status).toBe(200);
    expect(answer).toMatchObject({ topic: 'wide', count: 4, timestamp: 1_000, duplicate: false });
    expect(answer).toMatchObject({ partition: null, offset: null, lastOffset: null, term: null, token: null });
    const places = [home(first), home(second)].sort();
    expect(answer.partitions.map(({ partition }: { partition: number }) => partition)).toEqual(places);
    for (const place of answer.partitions) {
      expect(place).toMatchObject({ count: 2, term: 3, token: expect.stringContaining('.') });
      expect(place.lastOffset - place.offset).toBe(1);
    }
    expect(stored()).toEqual({
      [home(first)]: [`${first} 0`, `${first} 2`],
      [home(second)]: [`${second} 1`, `${second} 3`],
    });
  });

  test('of a body that fails in one of its partitions, `appended` counts the leading records that are in', async () => {
    listener.broker.beforeAppend = ({ partition }) => {
      if (partition === home(second)) throw new LogError('STORAGE_FULL');
    };
    const answer = await post([first, first, second, first].map((key) => ({ key, value: 'v' })));
    expectProblem(answer, 507, 'STORAGE_FULL');
    expect(answer.json).toMatchObject({ appended: 2, outcome: 'unknown' });
  });
});

test('a partition that is named takes every record, whatever its key', async () => {
  const records = keys.map((key) => ({ key, value: 'v' }));
  expect((await json(records, '?partition=4')).json).toMatchObject({ partition: 4, count: keys.length });
  expect(listener.broker.appends).toHaveLength(1);
});

test('a sequence counts in one partition: with Producer headers, records with a key must name it', async () => {
  const records = keys.map((key) => ({ key, value: 'v' }));
  const producer = { 'producer-id': 'p', 'producer-epoch': '0', 'producer-seq': '0' };
  const refused = { code: 'INVALID', outcome: 'none', detail: expect.stringContaining('?partition=N') };
  expect((await json(records, '', producer)).json).toMatchObject(refused);
  expect((await json(records.slice(0, 1), '?deliverAfterMs=1000', producer)).json).toMatchObject(refused);
  expect((await ndjson(records, producer)).json).toMatchObject(refused);
  expect(listener.broker.appends).toEqual([]);
  expect((await json(records, '?partition=4', producer)).json).toMatchObject({ partition: 4 });
  expect((await json([{ value: 'v' }], '', producer)).json).toMatchObject({ partition: 0 });
  // A leader that knows of added partitions refuses this count.
  expect(listener.broker.appends.at(-1)!.placedBy).toBeGreaterThan(1);
});

test('Logdrive-Routing lets a delayed record follow its key, although its request names a partition', async () => {
  const query = `?partition=${home(first)}&deliverAfterMs=1000`;
  await json([{ key: first, value: 'v' }], query);
  await json([{ key: first, value: 'v' }], query, { 'logdrive-routing': 'key' });
  expect(listener.broker.appends.map(({ later }) => later?.routing)).toEqual(['explicit', 'key']);
});

test('records for several partitions are never redirected, since no node leads them all', async () => {
  const redirect = { 'logdrive-redirect': '1' };
  await json([{ key: first, value: 'v' }], '', redirect);
  await json(
    [first, second].map((key) => ({ key, value: 'v' })),
    '',
    redirect,
  );
  expect(listener.broker.appends.map((append) => append.redirect)).toEqual([true, false, false]);
});

test('a key in a topic that is not there is TOPIC_NOT_FOUND', async () => {
  const body = { records: [{ key: 'k', value: 'v' }] };
  expectProblem(await call('POST', '/v1/topics/nosuch/records', { body }), 404, 'TOPIC_NOT_FOUND');
});

describe('partition=any', () => {
  test.each([
    ['raw', 'records?partition=any', 'v', 'text/plain'],
    ['JSON', 'records?partition=any', '{"records":[{"value":"a"},{"value":"b"}]}', 'application/json'],
    ['NDJSON', 'records?partition=any', '{"value":"a"}\n{"value":"b"}\n', 'application/x-ndjson'],
    ['job', 'jobs?partition=any', 'v', 'text/plain'],
  ])('spreads %s requests without keys, each as one batch, and redirects none', async (_, path, body, type) => {
    const headers = { 'content-type': type, 'logdrive-redirect': '1' };
    for (let sent = 0; sent < 60; sent += 1) await call('POST', `/v1/topics/wide/${path}`, { body, headers });
    expect(listener.broker.appends.map(({ redirect }) => redirect)).toEqual(new Array(60).fill(false));
    expect(Object.keys(stored())).toHaveLength(PARTITIONS);
  });

  test('leaves records with a key in its partition, and delayed records with them', async () => {
    for (const key of keys) {
      expect((await json([{ key, value: 'v' }], '?partition=any')).json).toMatchObject({ partition: home(key) });
      await json([{ value: 'v' }, { key, value: 'v' }], '?partition=any&deliverAfterMs=1000');
      expect(listener.broker.appends.at(-1)).toMatchObject({ partition: home(key), later: { routing: 'key' } });
    }
  });

  test.each(['records', 'jobs'])('is refused for %s of a producer, whose retry could be stored again', async (path) => {
    const headers = { 'producer-id': 'p', 'producer-epoch': '0', 'producer-seq': '0' };
    const answer = await call('POST', `/v1/topics/wide/${path}?partition=any`, { body: 'v', headers });
    expect([answer.json, listener.broker.appends]).toMatchObject([{ code: 'INVALID', outcome: 'none' }, []]);
  });
});
