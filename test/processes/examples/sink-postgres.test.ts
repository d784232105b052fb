/** Processes of docs/examples/sink-postgres.mjs against a real server: each order becomes exactly one row, in order. */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from 'vitest';
import { type Client, json, postgres as postgresDatabase } from '../../../src/client/index.ts';
import { type TestBroker, testBroker } from '../../../src/testing/index.ts';
import { eventually } from '../../support/eventually.ts';
import { HAS_POSTGRES, type Pool, type Postgres, startPostgres, whileLocked } from '../../support/postgres.ts';
import { HANG_MS } from '../../support/real-time.ts';
import { ExampleProcess } from '../support/example-process.ts';
import { whilePaused } from '../support/paused.ts';

const SINK = 'docs/examples/sink-postgres.mjs';
const PARTITIONS = 4;
/** The tests wait for sessions to end, and allow them to end early. */
const SESSION_MS = '2000';

describe.skipIf(!HAS_POSTGRES)('the sink for PostgreSQL', () => {
  let postgres: Postgres;
  let pool: Pool;
  let broker: TestBroker;
  let client: Client;
  let appended: number;

  beforeAll(async () => {
    postgres = await startPostgres();
    ({ pool } = postgres);
  });
  afterAll(() => postgres?.[Symbol.asyncDispose]());
  beforeEach(async () => {
    await pool.query('DROP TABLE IF EXISTS sales, logdrive_cursors, old_sales, old_cursors');
    broker = await testBroker({ listen: true });
    client = broker.client();
    await client.admin.createTopic({ name: 'orders', partitions: PARTITIONS });
    appended = 0;
  });
  afterEach(() => broker.stop());

  const start = (PGAPPNAME = 'sink'): ExampleProcess =>
    new ExampleProcess(SINK, { ...postgres.env, PGAPPNAME, SESSION_MS, LOGDRIVE_SERVER: broker.url });

  /** Appends single records to the partitions in turn. */
  async function append(count: number): Promise<void> {
    for (const end = appended + count; appended < end; appended++) {
      const value = { id: appended, total: 9.5 };
      await client.topic('orders', json()).append({ value, partition: appended % PARTITIONS });
    }
  }

  async function expectEachOrderOnce(): Promise<void> {
    await client.admin.whenHandled('sales', { topic: 'orders' }, { timeoutMs: HANG_MS });
    // The transaction id and the place in its table give the order of the inserts.
    const order = `order_id % ${PARTITIONS}, xmin::text::bigint, ctid`;
    const { rows } = await pool.query(`SELECT order_id::int FROM sales ORDER BY ${order}`);
    const ids = Array.from({ length: appended }, (_, id) => id).sort((a, b) => (a % PARTITIONS) - (b % PARTITIONS));
    expect(rows.map(({ order_id }) => order_id)).toEqual(ids);
  }

  async function startWithOrders(name?: string): Promise<ExampleProcess> {
    const sink = start(name);
    await append(20);
    await expectEachOrderOnce();
    return sink;
  }

  async function appendUntilStoredBy(sink: ExampleProcess): Promise<void> {
    const { length } = sink.output;
    const hasStored = (): boolean => sink.output.includes('storing', length);
    await eventually(() => append(PARTITIONS).then(hasStored), { what: 'a batch of the process' });
  }

  test('stores nothing twice if the transactions of a killed process are open when its successor starts', async () => {
    const killed = await startWithOrders();
    await whileLocked(pool, 'logdrive_cursors', async (blocked) => {
      await append(20);
      await blocked(PARTITIONS);
      await killed.stop('SIGKILL');
      await append(20);
      start();
      await blocked(2 * PARTITIONS);
    });
    await expectEachOrderOnce();
  });

  test.for(['its process', 'the server'])('%s frees the locks of a transaction that is too slow', async (who) => {
    const [late, locked, frozen] = [
      new AbortController(),
      Promise.withResolvers<void>(),
      Promise.withResolvers<void>(),
    ];
    await pool.query('CREATE TABLE sales ()');
    const limit = { timeoutMs: who === 'the server' ? 1_000 : HANG_MS, signal: late.signal };
    const locking = postgresDatabase(pool as never)
      .transaction(
        (db) =>
          db
            .query('LOCK TABLE sales')
            .then(() => locked.resolve())
            .then(() => frozen.promise),
        limit,
      )
      .catch(() => 'failed');
    await Promise.race([locked.promise, locking]);
    if (who === 'its process') late.abort();
    await pool.query('SELECT FROM sales');
    frozen.resolve();
    expect(await locking).toBe('failed');
  });

  test('a transaction fails if its work has caught the error of a statement', async () => {
    const database = postgresDatabase(pool as never);
    const caught = database.transaction((db) => db.query('SELECT 1 / 0').catch(() => undefined));
    await expect(caught).rejects.toThrow('rolled the transaction back');
  });

  test("ignores the batches of a frozen process that arrive after its successor's", async () => {
    const frozen = await startWithOrders('frozen');
    // The trigger holds back the statements of one process, before they lock a cursor.
    await pool.query(`
      CREATE TABLE gate ();
      CREATE FUNCTION pass_gate() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN DELETE FROM gate; RETURN NULL; END';
      CREATE TRIGGER delay BEFORE UPDATE ON logdrive_cursors FOR EACH STATEMENT
        WHEN (current_setting('application_name') = 'frozen') EXECUTE FUNCTION pass_gate()`);
    let successor!: ExampleProcess;
    await whileLocked(pool, 'gate', async (blocked) => {
      await append(20);
      await blocked(PARTITIONS);
      successor = await whilePaused(frozen, startWithOrders);
    });
    await appendUntilStoredBy(frozen);
    await expectEachOrderOnce();
    for (const sink of [frozen, successor]) expect(await sink.stop('SIGTERM'), sink.output).toEqual([0, null]);
  });

  test('stores each order once while two processes are killed and replaced in turn', async () => {
    const sinks = [start(), start()];
    for (const signal of ['SIGKILL', 'SIGTERM', 'SIGKILL', 'SIGKILL'] as const) {
      for (const sink of sinks) await appendUntilStoredBy(sink);
      const [, exit] = await Promise.all([append(200), sinks.shift()!.stop(signal)]);
      expect(exit).toEqual(signal === 'SIGTERM' ? [0, null] : [null, signal]);
      sinks.push(start());
    }
    await expectEachOrderOnce();
  });

  test('repeats a batch whose connection to the database breaks', async () => {
    const sink = await startWithOrders();
    await whileLocked(pool, 'logdrive_cursors', async (blocked) => {
      await append(20);
      await blocked(PARTITIONS);
      await pool.query('SELECT pg_terminate_backend(pid) FROM pg_locks WHERE NOT granted');
    });
    await expectEachOrderOnce();
    expect(await sink.stop('SIGTERM'), sink.output).toEqual([0, null]);
  });

  test('stores nothing twice if the answers to COMMIT are lost', async () => {
    let commits = 0;
    const proxy = createServer((near) => {
      const far = connect(join(postgres.env.PGHOST!, `.s.PGSQL.${postgres.env.PGPORT}`));
      near.pipe(far);
      far.on('data', (bytes) =>
        bytes.includes('COMMIT\0') && ++commits % 3 === 0 ? near.destroy() : near.write(bytes),
      );
      near.on('error', () => undefined).on('close', () => far.destroy());
      far.on('error', () => undefined).on('close', () => near.destroy());
    });
    await once(proxy.listen(0, '127.0.0.1'), 'listening');
    const through = { PGHOST: '127.0.0.1', PGPORT: `${(proxy.address() as AddressInfo).port}` };
    const sink = new ExampleProcess(SINK, { ...postgres.env, ...through, LOGDRIVE_SERVER: broker.url });
    while (commits < 15) await append(PARTITIONS).then(expectEachOrderOnce);
    await sink.stop('SIGKILL');
    proxy.close();
  });

  test('stores again what the database has lost in a failover, without a restart or a new order', async () => {
    await startWithOrders();
    await pool.query('CREATE TABLE old_sales AS TABLE sales; CREATE TABLE old_cursors AS TABLE logdrive_cursors');
    await append(20);
    await expectEachOrderOnce();
    await pool.query(`
      TRUNCATE logdrive_cursors, sales;
      INSERT INTO sales TABLE old_sales;
      INSERT INTO logdrive_cursors TABLE old_cursors`);
    const count = async () => (await pool.query('SELECT FROM sales')).rows.length;
    await eventually(async () => (await count()) >= appended, { what: 'the lost orders' });
    await expectEachOrderOnce();
  });

  test('stores a 64-bit id, and an order whose other fields PostgreSQL would refuse', async () => {
    const id = 1_970_670_598_291_982_291n;
    await client.topic('orders', json()).append({ value: { id, total: 1, note: '\0\ud83d' } });
    start();
    await client.admin.whenHandled('sales', { topic: 'orders' }, { timeoutMs: HANG_MS });
    expect((await pool.query('SELECT order_id FROM sales')).rows).toEqual([{ order_id: `${id}` }]);
  });

  test('reads added partitions', async () => {
    await startWithOrders();
    await client.admin.setPartitions('orders', 2 * PARTITIONS);
    await client.topic('orders', json()).append({ value: { id: appended++, total: 1 }, partition: PARTITIONS });
    await expectEachOrderOnce();
  });
});
