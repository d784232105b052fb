/** The shell scripts of the manual for HTTP, against a node on a real port. */
// @module-tag slow
import { execFile, spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { promisify } from 'node:util';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { closeAll } from './support/closing.ts';
import { call, node, startNode } from './support/real-node.ts';

const hasTools = ['curl', 'jq'].every((tool) => spawnSync(tool, ['--version']).error === undefined);

beforeEach(() => startNode());
afterEach(closeAll);

/** Runs the first script of a section. @returns its output. */
async function runExample(heading: string, page = 'docs/http.md'): Promise<string> {
  const [, section] = readFileSync(page, 'utf8').split(`## ${heading}\n`);
  const [, script] = /```sh\n(.*?)```/s.exec(section!)!;
  const own = script!.replaceAll('localhost:4437', new URL(node.httpUrl!).host);
  return (await promisify(execFile)('sh', ['-euc', own])).stdout;
}

test.skipIf(!hasTools)('the consumer example reads, saves its position and leaves', async () => {
  await call('POST /v1/topics', { name: 'orders', partitions: 2 });
  await call('POST /v1/topics/orders/records', { records: [{ value: 'a' }, { value: 'b' }] });
  expect(await runExample('Consumer groups and locks')).toContain('"value":"b"');
  expect((await call('GET /v1/groups/billing')).json).toMatchObject({
    consumers: [],
    partitions: [{ next: 2, lag: 0 }],
  });
});

test.skipIf(!hasTools)('the worker example takes a job and settles it', async () => {
  await call('POST /v1/topics', { name: 'orders', partitions: 3 });
  expect(await runExample('Work queues')).toContain('"value": "hello"');
  const { partitions } = (await call('GET /v1/topics/orders/queues/invoices')).json;
  expect(partitions).toMatchObject(Array(3).fill({ held: 0, lag: 0 }));
});

test.skipIf(!hasTools)('the exactly-once example appends nothing when it runs again', async () => {
  for (const name of ['orders', 'invoices']) await call('POST /v1/topics', { name });
  await call('POST /v1/topics/orders/records', { records: [{ value: 'a' }, { value: 'b' }] });
  expect(await runExample('HTTP', 'docs/exactly-once.md')).not.toContain('"code"');
  expect(await runExample('HTTP', 'docs/exactly-once.md')).toMatch(/POSITION_MOVED.*"offset":2/);
  const { records } = (await call('GET /v1/topics/invoices/records?offset=0')).json;
  expect(records).toMatchObject([{ value: '99' }, { value: '12' }]);
});
