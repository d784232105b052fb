/** docs/examples/outbox.mjs, killed after every line of an order: the database and both topics have the same orders. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { type Client, connect, utf8 } from '../../../src/client/index.ts';
import { eventually } from '../../support/eventually.ts';
import { sqliteExample } from '../support/sqlite-example.ts';
import { TestCluster } from '../support/test-cluster.ts';

const dir = mkdtempSync(join(tmpdir(), 'logdrive-outbox-'));
const program = join(dir, 'outbox.mjs');
let cluster: TestCluster;
let client: Client;

beforeAll(async () => {
  cluster = await TestCluster.create({ isNear: true, nodes: 1 });
  client = await connect(cluster.nodes[0]!.address);
});

afterAll(async () => {
  await client.close();
  await cluster[Symbol.asyncDispose]();
  rmSync(dir, { recursive: true, force: true });
});

/** The example as it can be killed behind each line of place(). @returns how many lines that are. */
function prepareProgram(): number {
  const text = sqliteExample('outbox.mjs').replace('{ check,', '{ checkAfterMs: 2_000, check,');
  const [, start, body, end] = /^(.*async function place\(total\) \{\n)(.*?)(\n\}\n.*)$/s.exec(text)!;
  const lines = body!.split('\n');
  const isKilled = (at: number): string => `if (process.env.KILLED === '${at}') process.kill(process.pid, 'SIGKILL');`;
  const killed = lines.flatMap((line, at) => [line, isKilled(at)]).join('\n');
  writeFileSync(program, `${start}${killed}${end}`);
  return lines.length;
}

function start(killedAt: number | undefined) {
  const { VITEST: _, ...own } = process.env;
  const env = { ...own, LOGDRIVE_SERVER: cluster.nodes[0]!.address, KILLED: String(killedAt) };
  const child = spawn(process.execPath, [program], { cwd: dir, env, stdio: ['ignore', 'pipe', 'inherit'] });
  return { child, ended: once(child, 'exit') };
}

async function idsIn(topic: string, idOf: (value: string) => string): Promise<readonly string[]> {
  const { records } = await client.topic(topic, utf8).read({ from: 'earliest' });
  return records.map(({ value }) => idOf(value)).sort();
}

test('an order is in the database and in both topics, or nowhere', async () => {
  const lines = prepareProgram();
  expect(lines).toBeGreaterThanOrEqual(7);
  for (let at = 0; at < lines; at += 1) {
    const { ended } = start(at);
    expect([at, ...(await ended)]).toEqual([at, null, 'SIGKILL']);
  }
  const { child, ended } = start(undefined);
  await once(child.stdout, 'data');
  await eventually(async () => (await client.admin.listPrepared()).length === 0, { what: 'no open transactions' });
  child.kill('SIGINT');
  expect(await ended).toEqual([0, null]);
  // A committed record may reach its topic after the commit has returned.
  const orders = await ordersInDatabase();
  await expect.poll(() => idsIn('shop-orders', (value) => JSON.parse(value).id)).toEqual(orders);
  expect(new Set(orders).size).toBe(orders.length);
  await expect.poll(() => idsIn('shop-mails', (value) => value.split(' ').at(-1)!.slice(0, -1))).toEqual(orders);
  expect(orders.length).toBeGreaterThanOrEqual(4);
});

async function ordersInDatabase(): Promise<readonly string[]> {
  const { default: Database } = await import('libsql');
  const database = new Database(join(dir, 'shop.db'));
  const rows = database.prepare('SELECT id FROM orders ORDER BY id').all() as readonly { readonly id: string }[];
  database.close();
  return rows.map(({ id }) => id);
}
