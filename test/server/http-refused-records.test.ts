/** An append over HTTP names its refused records. */
// @module-tag slow
import { afterEach, expect, test } from 'vitest';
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
  expect(await response.json()).toMatchObject({ code: 'INVALID', records: '6' });
});
