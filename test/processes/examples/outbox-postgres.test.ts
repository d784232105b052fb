/** docs/examples/outbox-postgres.mjs against a real server: an order and its record exist together or not at all. */
import { resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from 'vitest';
import { type Client, json } from '../../../src/client/index.ts';
import { type TestBroker, testBroker } from '../../../src/testing/index.ts';
import { eventually } from '../../support/eventually.ts';
import { type Connection, HAS_POSTGRES, type Pool, type Postgres, startPostgres } from '../../support/postgres.ts';

type Work = (connection: Pick<Connection, 'query'>) => Promise<unknown>;

const { SCHEMA, postgresOutbox } = await import(pathToFileURL(resolve('docs/examples/outbox-postgres.mjs')).href);
const CHECK_AFTER_MS = 3_600_000;

describe.skipIf(!HAS_POSTGRES)('the outbox for PostgreSQL', () => {
  let postgres: Postgres;
  let pool: Pool;
  let broker: TestBroker;
  let client: Client;

  beforeAll(async () => {
    postgres = await startPostgres();
    ({ pool } = postgres);
    await pool.query(`${SCHEMA}; CREATE TABLE orders (id text PRIMARY KEY)`);
  });
  afterAll(() => postgres?.[Symbol.asyncDispose]());
  beforeEach(async () => {
    await pool.query('TRUNCATE orders, outbox_verdicts');
    broker = await testBroker();
    client = broker.client();
    await client.admin.createTopic({ name: 'orders', partitions: 1 });
  });
  afterEach(() => broker.stop());

  /** Places an order in a process of its own. `meanwhile` runs inside the transaction. */
  async function place(
    id: string,
    options: { meanwhile?: Work; own?: Client; through?: object } = {},
  ): Promise<string> {
    const { meanwhile, own = broker.client(), through = pool } = options;
    const outbox = postgresOutbox(own, through, 'checkout', { checkAfterMs: CHECK_AFTER_MS });
    const record = { topic: own.topic('orders', json()), value: { id } };
    const { result } = await outbox.transaction(record, async (connection: Connection) => {
      await connection.query('INSERT INTO orders VALUES ($1)', [id]);
      await meanwhile?.(connection);
      return id;
    });
    return result;
  }

  /** A pool in which `commit` stands in for the statement COMMIT. */
  function withCommit(commit: (send: () => Promise<unknown>) => Promise<unknown>): object {
    const connect = async (): Promise<Connection> => {
      const connection = await pool.connect();
      const send = connection.query.bind(connection);
      const query = (text: string, values?: unknown[]): unknown =>
        text === 'COMMIT' ? commit(() => send(text)) : send(text, values);
      return new Proxy(connection, { get: (target, name) => (name === 'query' ? query : Reflect.get(target, name)) });
    };
    return { connect, query: pool.query.bind(pool) };
  }

  const isDecided = async (): Promise<boolean> => (await client.admin.listPrepared()).length === 0;

  async function checkUntil(what: string, condition: () => Promise<boolean>): Promise<void> {
    await eventually(() => broker.advance(CHECK_AFTER_MS).then(condition), { what });
  }

  async function expectOrders(...ids: readonly string[]): Promise<void> {
    await checkUntil('the verdicts', isDecided);
    const expected = ids.map((id) => ({ id }));
    expect((await pool.query('SELECT id FROM orders ORDER BY id')).rows).toEqual(expected);
    // Records that were committed before this one are appended before it.
    await (
      await client.outbox('checkout', { check: () => 'commit' }).prepare({ topic: 'orders', value: '0' })
    ).commit();
    const read = async () => (await client.topic('orders', json()).read()).records.map(({ value }) => value);
    await eventually(async () => (await read()).includes(0), { what: 'the last record' });
    expect(await read()).toEqual([...expected, 0]);
  }

  test('appends the record of a transaction that commits, and not of one that fails', async () => {
    expect(await place('a')).toBe('a');
    await expect(place('a')).rejects.toMatchObject({ code: '23505' });
    const swallowError: Work = (connection) => connection.query('SELECT 1 / 0').catch(() => undefined);
    await expect(place('b', { meanwhile: swallowError })).rejects.toMatchObject({ code: '25P02' });
    await expectOrders('a');
  });

  test('follows the outcome of a transaction that its work ends', async () => {
    await place('a', { meanwhile: (connection) => connection.query('COMMIT') });
    for (const statement of ['ROLLBACK', 'ROLLBACK AND CHAIN']) {
      const meanwhile: Work = (connection) => connection.query(statement);
      await expect(place('b', { meanwhile })).rejects.toThrow('rolled back by its own work');
    }
    const recover: Work = (connection) =>
      Promise.allSettled(['SAVEPOINT part', 'SELECT 1 / 0', 'ROLLBACK TO part'].map((text) => connection.query(text)));
    await place('c', { meanwhile: recover });
    await expectOrders('a', 'c');
  });

  test('appends the record if its work commits and then throws', async () => {
    const meanwhile: Work = (connection) =>
      connection.query('COMMIT').then(() => Promise.reject(new Error('a later step')));
    await expect(place('a', { meanwhile })).rejects.toThrow('a later step');
    await expectOrders('a');
  });

  const INSERT = `INSERT INTO orders VALUES ('b')`;
  const DEFERRED = 'CREATE TEMP TABLE pairs (id int UNIQUE INITIALLY DEFERRED)';

  test.each([
    ['a ROLLBACK', ['ROLLBACK', INSERT]],
    ['ROLLBACK AND CHAIN', ['ROLLBACK AND CHAIN', INSERT, 'COMMIT']],
    ['a COMMIT of a failed transaction', ['SELECT 1 / 0', 'COMMIT', INSERT]],
    ['a COMMIT that fails', [DEFERRED, 'INSERT INTO pairs VALUES (1), (1)', 'COMMIT', INSERT]],
  ])('stores nothing that its work writes after %s', async (_, statements) => {
    const meanwhile: Work = (connection) => Promise.allSettled(statements.map((text) => connection.query(text)));
    await expect(place('a', { meanwhile })).rejects.toThrow('rolled back by its own work');
    await expectOrders();
  });

  test('refuses several statements in one string', async () => {
    const meanwhile: Work = (connection) => connection.query(`ROLLBACK; ${INSERT}`);
    await expect(place('a', { meanwhile })).rejects.toThrow('multiple commands');
    await expectOrders();
  });

  test('commits a transaction that outlasts checkAfterMs and the wait of its check', async () => {
    const own = broker.client();
    const events = own.events()[Symbol.asyncIterator]();
    const meanwhile = async (): Promise<void> => {
      await broker.advance(CHECK_AFTER_MS + 10_000);
      for (let event = await events.next(); event.value.kind !== 'check-failed';) event = await events.next();
    };
    await place('a', { own, meanwhile });
    await expectOrders('a');
  });

  test('fails a transaction that begins after its check, and accepts its retry', async () => {
    const connect = (): Promise<Connection> => checkUntil('the rollback', isDecided).then(() => pool.connect());
    const through = { connect, query: pool.query.bind(pool) };
    await expect(place('a', { through })).rejects.toThrow('longer than checkAfterMs');
    expect((await pool.query('SELECT id FROM orders')).rows).toEqual([]);
    await place('a');
    await expectOrders('a');
  });

  test('lets a check wait for a transaction that is about to commit', async () => {
    const isBlocked = async (): Promise<boolean> =>
      (await pool.query('SELECT 1 FROM pg_locks WHERE NOT granted')).rows.length > 0;
    await place('a', { through: withCommit((send) => checkUntil('a blocked check', isBlocked).then(send)) });
    await expectOrders('a');
  });

  test('succeeds if the response to COMMIT is lost', async () => {
    const through = withCommit((send) => send().then(() => Promise.reject(new Error('connection reset'))));
    expect(await place('a', { through })).toBe('a');
    await expectOrders('a');
  });

  test('fails if the server ends the connection', async () => {
    const meanwhile: Work = async (connection) => {
      const { rows } = await connection.query('SELECT pg_backend_pid() AS pid');
      await pool.query('SELECT pg_terminate_backend($1)', [rows[0]!.pid]);
      const isGone = async () =>
        (await pool.query('SELECT 1 FROM pg_stat_activity WHERE pid = $1', [rows[0]!.pid])).rows.length === 0;
      await eventually(isGone, { what: 'the end of the connection' });
    };
    await expect(place('a', { meanwhile })).rejects.toThrow();
    await expectOrders();
  });

  test('appends the record from another process if the first one cannot send its verdict', async () => {
    const own = broker.client();
    await place('a', { own, meanwhile: () => own.close() });
    expect(await isDecided()).toBe(false);
    postgresOutbox(client, pool, 'checkout');
    await checkUntil('the commit', isDecided);
    await expectOrders('a');
  });
});
