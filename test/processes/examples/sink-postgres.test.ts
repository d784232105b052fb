/** Processes of docs/examples/sink-postgres.mjs against a real server: each order becomes exactly one row, in order. */
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from 'vitest';
import { type Client, json } from '../../../src/client/index.ts';
import { type TestBroker, testBroker } from '../../../src/testing/index.ts';
import { eventually } from '../../support/eventually.ts';
import { HAS_POSTGRES, type Pool, type Postgres, startPostgres, whileLocked } from '../../support/postgres.ts';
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
    await pool.query('DROP TABLE IF EXISTS sales, sales_positions');
    // The example's table with one more column, which records the order of the inserts.
    await pool.query('CREATE TABLE sales (order_id bigint NOT NULL, total numeric NOT NULL, n serial)');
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
    const sum = async () => Number((await pool.query('SELECT sum(next_offset) FROM sales_positions')).rows[0]!.sum);
    await eventually(async () => (await sum()) === appended, { what: 'the positions of all orders' });
    const { rows } = await pool.query(`SELECT order_id::int FROM sales ORDER BY order_id % ${PARTITIONS}, n`);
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
    const hasStored = (): boolean => sink.output.includes('stored', length);
    await eventually(() => append(PARTITIONS).then(hasStored), { what: 'a batch of the process' });
  }

  test('stores nothing twice if the batches of a killed process commit after its successor has started', async () => {
    const killed = await startWithOrders();
    await whileLocked(pool, 'sales_positions', async (blocked) => {
      await append(20);
      await blocked(PARTITIONS);
      await killed.stop('SIGKILL');
      await append(20);
      start();
      await blocked(2 * PARTITIONS);
    });
    await expectEachOrderOnce();
  });

  test("ignores the batches of a frozen process that arrive after its successor's", async () => {
    const frozen = await startWithOrders('frozen');
    // The trigger holds back the statements of one process, before they lock a position.
    await pool.query(`
      CREATE TABLE gate ();
      CREATE FUNCTION pass_gate() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN DELETE FROM gate; RETURN NEW; END';
      CREATE TRIGGER delay BEFORE INSERT ON sales_positions FOR EACH ROW
        WHEN (current_setting('application_name') = 'frozen') EXECUTE FUNCTION pass_gate()`);
    let successor!: ExampleProcess;
    await whileLocked(pool, 'gate', async (blocked) => {
      await append(20);
      await blocked(PARTITIONS);
      successor = await whilePaused(frozen, startWithOrders);
    });
    await eventually(() => frozen.output.split('stored 0 of').length > PARTITIONS, { what: 'the late batches' });
    await expectEachOrderOnce();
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
    await whileLocked(pool, 'sales_positions', async (blocked) => {
      await append(20);
      await blocked(PARTITIONS);
      await pool.query('SELECT pg_terminate_backend(pid) FROM pg_locks WHERE NOT granted');
    });
    await expectEachOrderOnce();
    expect(await sink.stop('SIGTERM'), sink.output).toEqual([0, null]);
  });

  test("follows the database's positions if they are behind the group's, as after a restore", async () => {
    await (await startWithOrders()).stop('SIGTERM');
    await pool.query(`
      DELETE FROM sales WHERE order_id >= ${2 * PARTITIONS} OR order_id % ${PARTITIONS} = 0;
      DELETE FROM sales_positions WHERE partition = 0;
      UPDATE sales_positions SET next_offset = 2`);
    await startWithOrders();
  });
});
