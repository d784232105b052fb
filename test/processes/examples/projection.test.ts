/** Processes of docs/examples/projection.mjs. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import Database from 'libsql';
import { expect, onTestFinished, test } from 'vitest';
import { json, utf8 } from '../../../src/client/index.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { eventually } from '../../support/eventually.ts';
import { ExampleProcess } from '../support/example-process.ts';
import { sqliteExample } from '../support/sqlite-example.ts';

const ACCOUNTS = 12;

test('the table equals the model through kills, bad records, added partitions and a rebuild', async () => {
  const dir = mkdtempSync(join(tmpdir(), 'logdrive-projection-'));
  onTestFinished(() => rmSync(dir, { recursive: true, force: true }));
  const [program, DATABASE] = [join(dir, 'projection.mjs'), join(dir, 'ledger.db')];
  // The first call of a process with KILLED ends it after its rows, and before their commit.
  const kill = "if (process.env.KILLED) process.kill(process.pid, 'SIGKILL');";
  writeFileSync(program, sqliteExample('projection.mjs').replace('records.forEach(apply)', `{ $&; ${kill} }`));
  const broker = await testBroker({ nodes: 3, listen: true });
  onTestFinished(() => broker.stop());
  const client = broker.client();
  await client.admin.createTopic({ name: 'ledger', retention: {} });
  const start = (VERSION: string, KILLED = '') =>
    new ExampleProcess(program, { VERSION, KILLED, DATABASE, LOGDRIVE_SERVER: broker.url });
  const caughtUp = (process: ExampleProcess) =>
    eventually(() => process.output.includes('has caught up'), { what: 'the switch of the view' });

  // The lowest balance depends on the order of the records.
  const model = new Map<string, { account: string; balance: number; lowest: number }>();
  let count = 0;
  async function append(rounds: number, sign: number): Promise<void> {
    for (const end = count + rounds * ACCOUNTS; count < end; count++) {
      const [account, amount] = [`account ${count % ACCOUNTS}`.padEnd(10), sign * (count % 7)];
      await client.topic('ledger', json()).append({ key: account, value: { amount } });
      const { balance = 0, lowest = Infinity } = model.get(account) ?? {};
      model.set(account, { account, balance: balance + amount, lowest: Math.min(lowest, balance + amount) });
    }
  }
  function query(sql: string): unknown[] {
    const db = new Database(DATABASE, { timeout: 600_000 });
    const rows = db.prepare(sql).all();
    db.close();
    return rows;
  }
  const expected = () => JSON.stringify([...model.values()].sort((a, b) => (a.account < b.account ? -1 : 1)));
  const expectModel = () =>
    eventually(() => JSON.stringify(query('SELECT * FROM balances ORDER BY account')) === expected(), {
      what: 'the model',
    });

  await append(100, 1);
  await client.topic('ledger', utf8).append({ key: 'ann', value: 'no JSON' });
  await client.topic('ledger', json()).append({ key: 'ann', value: { amount: 'ten' } });
  expect(await start('1', 'yes').ended).toEqual([null, 'SIGKILL']);
  const first = start('1');
  await caughtUp(first);
  await expectModel();
  await Promise.all([append(5, 1), first.stop('SIGKILL')]);
  await client.admin.setPartitions('ledger', 4);
  await append(20, -1);
  const restarted = start('1');
  await expectModel();

  expect(await start('2', 'yes').ended).toEqual([null, 'SIGKILL']);
  const second = start('2');
  await Promise.all([append(5, -1), caughtUp(second)]);
  expect(await restarted.stop('SIGTERM')).toEqual([0, null]);
  await caughtUp(start('1'));
  expect(query("SELECT sql FROM sqlite_schema WHERE name = 'balances'")).toEqual([
    { sql: expect.stringContaining('_v2') },
  ]);
  await append(1, 1);
  await expectModel();
  expect(query('SELECT * FROM balances_v2_rejected')).toMatchObject([{ partition: 0, offset: 1_201 }]);
});
