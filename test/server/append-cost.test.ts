/** Counts the promises of a small append. Unlike its CPU time, that figure has no noise. */
// @module-tag slow
import { Agent, request } from 'node:http';
import { promiseHooks } from 'node:v8';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { connect } from '../../src/client/index.ts';
import { closeAll, closeLater } from './support/closing.ts';
import { call, node, startNode } from './support/real-node.ts';

const LANES = 100;

beforeEach(async () => {
  await startNode();
  await call('POST /v1/topics', { name: 't' });
});
afterEach(closeAll);

/** The count includes one promise for each `await`, and a share of those of the flushes. */
async function promisesPerAppend(append: (lane: number) => Promise<unknown>): Promise<number> {
  const round = (): Promise<unknown> => Promise.all(Array.from({ length: LANES }, (_, lane) => append(lane)));
  await round();
  let count = 0;
  const stop = promiseHooks.onInit(() => count++);
  await round().finally(() => stop());
  return Math.floor(count / LANES);
}

const TRACED = { 'content-type': 'application/json', traceparent: `00-${'a'.repeat(32)}-${'b'.repeat(16)}-01` };

test.each([
  { what: 'raw bytes', headers: { 'content-type': 'application/octet-stream' }, most: 13 },
  { what: 'JSON with a key and a trace', headers: TRACED, most: 20 },
])('a POST of $what makes at most $most promises', async ({ headers, most }) => {
  const agent = new Agent({ keepAlive: true });
  closeLater(() => agent.destroy());
  const post = (lane: number): Promise<unknown> =>
    new Promise((resolve) => {
      request(`${node.httpUrl}/v1/topics/t/records`, { method: 'POST', agent, headers }, (response) =>
        response.resume().on('end', resolve),
      ).end(JSON.stringify({ records: [{ key: `${lane}`, value: 'a' }] }));
    });
  expect(await promisesPerAppend(post)).toBeLessThanOrEqual(most);
  expect((await call('GET /v1/topics/t')).json.partitions[0].tail).toBe(2 * LANES);
});

test('append() makes at most 16 promises in the client and the node together', async () => {
  const clients = await Promise.all(Array.from({ length: LANES }, () => connect(node.httpUrl!)));
  for (const client of clients) closeLater(() => client.close());
  const topics = clients.map((client) => client.topic('t'));
  expect(await promisesPerAppend((lane) => topics[lane]!.append({ value: Uint8Array.of(1) }))).toBeLessThanOrEqual(16);
});
