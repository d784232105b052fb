/** docs/examples/outbox-postgres.mjs in processes that stall, lose their connection or are killed at each statement. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { resolve } from 'node:path';
import { text } from 'node:stream/consumers';
import { pathToFileURL } from 'node:url';
import { expect, test } from 'vitest';
import { connect, utf8 } from '../../src/client/index.ts';
import { eventually } from '../support/eventually.ts';
import { HAS_POSTGRES, startPostgres } from '../support/postgres.ts';
import { TestCluster } from './support/test-cluster.ts';

const { SCHEMA, postgresOutbox } = await import(pathToFileURL(resolve('docs/examples/outbox-postgres.mjs')).href);
const FAULTS = ['kill', 'cut', 'slow', 'slow-kill'];
/** The exit code of a process whose transaction ended before the point of its fault. */
const NO_FAULT = 3;

test.skipIf(!HAS_POSTGRES).each(['plain', 'nested'])('each order of %s work has one record', async (style) => {
  await using postgres = await startPostgres();
  await using cluster = await TestCluster.create({ isNear: true, nodes: 1 });
  const { address } = cluster.nodes[0]!;
  await using client = await connect(address);
  await postgres.pool.query(`${SCHEMA}; CREATE TABLE orders (id text PRIMARY KEY)`);
  await client.admin.createTopic({ name: 'orders', partitions: 1 });
  postgresOutbox(client, postgres.pool, 'checkout', { checkAfterMs: 200 });

  const placed: string[] = [];
  const injectEverywhere = async (fault: string): Promise<void> => {
    for (let point = 0; ; point += 1) {
      const words = ['test/processes/support/outbox-checkout.mjs', address, style, fault, `${point}`];
      const env = { ...process.env, ...postgres.env };
      const child = spawn(process.execPath, words, { env, stdio: ['ignore', 'pipe', 'inherit'] });
      const [report, [code, signal]] = await Promise.all([text(child.stdout), once(child, 'exit')]);
      if (report === 'placed') placed.push(`${style} ${fault} ${point}`);
      if (code === NO_FAULT && report === 'placed') return expect(point).toBeGreaterThanOrEqual(10);
      // On a busy machine, a check can end the transaction before its fault.
      if (code !== NO_FAULT) expect(signal ?? code).toBe(fault.includes('kill') ? 'SIGKILL' : 0);
    }
  };
  await Promise.all(FAULTS.map(injectEverywhere));

  await eventually(async () => (await client.admin.listPrepared()).length === 0, { what: 'the verdicts' });
  // Records that were committed before this one are appended before it.
  await client.outbox('checkout', { check: () => 'commit' }).transaction({ topic: 'orders', value: 'end' }, () => {});
  const read = async () => (await client.topic('orders', utf8).read()).records.map(({ value }) => value);
  await eventually(async () => (await read()).includes('end'), { what: 'the last record' });
  const orders = (await postgres.pool.query('SELECT id FROM orders')).rows.map(({ id }) => id);
  expect((await read()).sort()).toEqual([...orders, 'end'].sort());
  expect(orders).toEqual(expect.arrayContaining(placed));
  expect(orders.length).toBeGreaterThan(placed.length);
});
