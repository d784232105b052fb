/** Reading over HTTP: what is asked for, in which form it comes, waiting at the tail, and what is refused. */

import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { crc32cPortable, LogError } from '../../src/protocol/index.ts';
import { BATCH_OVERHEAD_BYTES, writeBatchHeader } from '../../src/protocol/record-batch.ts';
import { timeParameter } from '../../src/server/http/values.ts';
import { closeAll } from './support/closing.ts';
import { batchOf } from './support/session-client.ts';
import { type Answer, append, call, expectProblem, listener, openUsual } from './support/test-http.ts';
import { until } from './support/world.ts';

beforeEach(openUsual);
afterEach(closeAll);

describe('reading', () => {
  const read = (query: string, headers: Record<string, string> = {}): Promise<Answer> =>
    call('GET', `/v1/topics/orders/records${query}`, { headers });

  test("returns the appended records as text or base64, with the node's position", async () => {
    await append([
      { value: 'a', key: 'k', headers: { h: 'x', __proto__x: 'y' }, timestamp: 5 },
      { valueBase64: '/w==', timestamp: 6 },
    ]);
    await append([
      {
        value: '\ufeffc',
        timestamp: 7,
        headers: [
          { key: 'r', value: '1' },
          { key: 'r', valueBase64: '/w==' },
        ],
      },
    ]);
    const answer = await read('?offset=0');
    expect(answer.json).toEqual({
      records: [
        { offset: 0, timestamp: 5, key: 'k', value: 'a', headers: { h: 'x', __proto__x: 'y' } },
        { offset: 1, timestamp: 6, key: null, valueBase64: '/w==', headers: {} },
        {
          offset: 2,
          timestamp: 7,
          key: null,
          value: '\ufeffc',
          headers: [
            { key: 'r', value: '1' },
            { key: 'r', valueBase64: '/w==' },
          ],
        },
      ],
      nextOffset: 3,
      compacted: false,
      earliest: 0,
      tail: 3,
      level: 'any',
      node: 'n1',
      appliedOffset: 3,
      cursor: answer.headers.get('logdrive-cursor'),
      term: 3,
      token: '1.0.2.3',
    });
  });

  test('ends before an undecodable batch, and reports where records continue', async () => {
    // With a good checksum, as a producer may make one that does not know better, or does.
    const noRecords = batchOf('x', 'y').fill(0xff, BATCH_OVERHEAD_BYTES);
    writeBatchHeader(noRecords, { recordCount: 2, baseTimestampMs: 5, maxTimestampMs: 5 }, crc32cPortable);
    const target = { topic: { name: 'orders' }, partition: 0, producer: undefined, redirect: false };
    for (const batch of [batchOf('a'), noRecords, batchOf('b')]) await listener.broker.append({ ...target, batch });
    const before = await read('?offset=0');
    expect(before.json).toMatchObject({ records: [{ value: 'a' }], nextOffset: 1, token: '1.0.0.3' });
    const at = await read('?offset=1');
    expectProblem(at, 400, 'INVALID');
    expect(at.json).toMatchObject({ offset: 1, detail: expect.stringContaining('at 3') });
    expect((await read('?offset=3')).json).toMatchObject({ records: [{ value: 'b' }], nextOffset: 4 });
  });

  test('its output can be appended again unchanged', async () => {
    await append([
      { valueBase64: '/w==', keyBase64: '/g==', headers: [{ key: 'r', valueBase64: '/w==' }], timestamp: 6 },
    ]);
    const { json } = await read('');
    const { offset: _offset, ...record } = json.records[0];
    await append([record]);
    const again = (await read('?offset=1')).json.records[0];
    expect(again).toEqual({ ...record, offset: 1 });
  });

  test('starts inside a batch, stops at the limit, and returns the next offset', async () => {
    await append(Array.from({ length: 10 }, (_, i) => ({ value: String(i) })));
    const answer = await read('?offset=3&limit=4');
    expect(answer.json.records.map(({ value }: { value: string }) => value)).toEqual(['3', '4', '5', '6']);
    expect(answer.json.nextOffset).toBe(7);
  });

  test('NDJSON carries the rest in headers', async () => {
    await append([
      { value: 'a', timestamp: 1 },
      { value: 'b', timestamp: 2 },
    ]);
    const answer = await read('?offset=0', { accept: 'application/x-ndjson' });
    expect(
      answer.text
        .trimEnd()
        .split('\n')
        .map((line) => JSON.parse(line).value),
    ).toEqual(['a', 'b']);
    const facts = ['next-offset', 'earliest', 'tail', 'level', 'node', 'applied-offset', 'term'];
    expect(facts.map((name) => answer.headers.get(`logdrive-${name}`))).toEqual(['2', '0', '2', 'any', 'n1', '2', '3']);
  });

  test('larger limits than allowed are clamped, not refused', async () => {
    await append([{ value: 'a' }]);
    await read('?offset=0&limit=1000000&maxBytes=999999999&waitMs=999999');
    expect(listener.broker.calls.at(-1)).toBe(`read 30000 ${4 * 1024 * 1024}`);
  });

  test('at the tail it waits for a record', async () => {
    const waiting = read('?offset=0&waitMs=20000');
    await until('it waits', () => listener.broker.calls.length === 1);
    await append([{ value: 'late' }]);
    expect((await waiting).json.records[0].value).toBe('late');
  });

  test('a client that hangs up while it waits is forgotten', { tags: 'slow' }, async () => {
    const gone = new AbortController();
    let isAborted = false;
    listener.broker.read = ({ signal }) => {
      listener.broker.calls.push('waits');
      return new Promise((_resolve, reject) => {
        signal?.addEventListener('abort', () => {
          isAborted = true;
          reject(new LogError('ABORTED'));
        });
      });
    };
    const waiting = fetch(`${listener.url}/v1/topics/orders/records?offset=0&waitMs=20000`, { signal: gone.signal });
    await until('it waits', () => listener.broker.calls.length === 1);
    gone.abort();
    await expect(waiting).rejects.toThrow();
    await until('the read was aborted', () => isAborted);
  });

  test('a draining node answers those that wait', async () => {
    const waiting = read('?offset=0&waitMs=20000');
    await until('it waits', () => listener.broker.calls.length === 1);
    listener.http.endWaiting();
    expect((await waiting).status).toBeGreaterThanOrEqual(400);
  });

  test.each([
    ['1796112000000', 1_796_112_000_000],
    ['1796112000', 1_796_112_000_000],
    ['2026-12-01T08:00Z', 1_796_112_000_000],
    ['2026-12-01+08:00', 1_796_112_000_000],
    ['2026-12-01T10:00+02:00', 1_796_112_000_000],
    // Some programs send it for "never".
    ['9007199254740991', Number.MAX_SAFE_INTEGER],
  ])('%s is a time', async (text, time) => {
    expect(timeParameter(new URLSearchParams(`text=${text}`).get('text'), 'until')).toBe(time);
    expect((await read(`?until=${text}`)).status).toBe(200);
  });

  test.each([
    ['offset=-1', 'INVALID'],
    ['offset=NaN', 'INVALID'],
    ['offset=1e3', 'INVALID'],
    ['offset=0x10', 'INVALID'],
    ['offset=9007199254740992', 'INVALID'],
    ['offset=', 'INVALID'],
    ['limit=0', 'INVALID'],
    ['limit=-5', 'INVALID'],
    ['limt=5', 'INVALID'],
    ['offset=0&offset=1', 'INVALID'],
    ['offset=0&last=1', 'INVALID'],
    ['last=0&timestamp=1', 'INVALID'],
    ['__proto__=1', 'INVALID'],
    ['level=quorum', 'UNSUPPORTED'],
    ['level=', 'UNSUPPORTED'],
    ['token=1.0.2', 'INVALID'],
    ['token=1.0.2.03', 'INVALID'],
  ])('?%s is %s', async (query, code) => {
    expectProblem(await read(`?${query}`), 400, code);
  });

  test.each([
    [undefined, 'json'],
    ['*/*', 'json'],
    ['text/html', 'json'],
    ['application/x-ndjson', 'ndjson'],
    ['Application/X-NDJSON; q=0.5', 'ndjson'],
    ['application/json, application/x-ndjson', 'ndjson'],
    ['application/json, application/x-ndjson;q=0', 'json'],
    ['application/x-ndjson;q=0.8, application/json;q=0.9', 'json'],
    ['application/x-ndjson;q=0.8, application/*;q=0.9', 'json'],
    ['application/x-ndjson, */*;q=0.1', 'ndjson'],
  ])('Accept: %s gets %s, which no cache may keep', async (accept, form) => {
    const { headers } = await read('', accept === undefined ? {} : { accept });
    const type = form === 'json' ? 'application/json' : 'application/x-ndjson';
    expect(headers.get('content-type')).toBe(`${type}; charset=utf-8`);
    expect(headers.get('cache-control')).toBe('no-store');
  });

  test('past the tail and below the start, both ends are named', async () => {
    await append([{ value: 'a' }, { value: 'b' }]);
    const topic = listener.broker.topics.get('orders');
    if (topic !== undefined) topic.earliest = 1;
    const past = await read('?offset=3');
    expectProblem(past, 400, 'OUT_OF_RANGE');
    const below = await read('?offset=0');
    expectProblem(below, 410, 'TRIMMED');
    expect([past.json, below.json]).toMatchObject([
      { earliest: 1, tail: 2 },
      { earliest: 1, tail: 2 },
    ]);
  });
});
