/** An append over HTTP names its refused records. */
// @module-tag slow
import { afterEach, expect, test } from 'vitest';
import { LogError } from '../../src/protocol/index.ts';
import { failInRequest } from '../../src/server/http/append.ts';
import { closeAll } from './support/closing.ts';
import { call, node, startNode } from './support/real-node.ts';

afterEach(closeAll);

test.each(['json', 'x-ndjson'])('in %s, they have the indexes of the request, not of their batch', async (type) => {
  await startNode();
  await call('POST /v1/topics', { name: 'prices', partitions: 2, compaction: {} });
  const records = [...'abcdef', undefined].map((key) => ({ key, value: 'v' }));
  const body =
    type === 'json' ? JSON.stringify({ records }) : records.map((one) => `${JSON.stringify(one)}\n`).join('');
  const headers = { 'content-type': `application/${type}` };
  const response = await fetch(`${node.httpUrl}/v1/topics/prices/records`, { method: 'POST', headers, body });
  const problem = await response.json();
  expect(problem).toMatchObject({ code: 'INVALID', records: '6' });
  expect(problem).not.toHaveProperty('refusedRecords');
});

test('a delayed append names them too', async () => {
  await startNode();
  await call('POST /v1/topics', { name: 'prices', compaction: {} });
  const body = JSON.stringify({ records: [{ key: 'a', value: 'v' }, { value: 'v' }] });
  const request = { method: 'POST', headers: { 'content-type': 'application/json' }, body };
  const response = await fetch(`${node.httpUrl}/v1/topics/prices/records?deliverAfterMs=1000`, request);
  expect(await response.json()).toMatchObject({ code: 'INVALID', records: '1' });
});

test.each([
  ['0,2', '10,12'],
  ['0,2,…', '10,12,…'],
  ['0,2,1…', '10,12,…'],
])('the list %s of another node becomes %s: a cut list keeps its mark', (records, expected) => {
  const error = new LogError('CLOSED_STREAM', undefined, { details: { records } });
  expect(() => failInRequest(error, [10, 11, 12])).toThrow(expect.objectContaining({ details: { records: expected } }));
});
