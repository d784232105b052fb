/**
 * One contract for each example of docs/databases.md, with the real library and database: a projection stores each
 * record once, or it stores nothing and says why.
 */
import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { json, type PostgresClient, postgres as postgresDatabase } from '../../../src/client/index.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { eventually } from '../../support/eventually.ts';
import { HAS_POSTGRES, type Postgres, startPostgres, whileLocked } from '../../support/postgres.ts';
import { HANG_MS } from '../../support/real-time.ts';
import { hasTools } from '../../support/tools.ts';
import { ExampleProcess } from '../support/example-process.ts';
import { blocksOf, LIBRARIES, type Library, writeProgram } from './support/libraries.ts';

const [SALES] = blocksOf('Projections and your database library', 'sql');
const [CURSORS] = blocksOf('Migrations', 'sql');
const GONE = 'has no row of it';

describe.skipIf(!HAS_POSTGRES || !hasTools(...LIBRARIES.map(({ tool }) => tool)))('a projection', () => {
  let postgres: Postgres;
  beforeAll(async () => {
    postgres = await startPostgres();
  });
  afterAll(() => postgres?.[Symbol.asyncDispose]());

  async function prepare(library: Library) {
    const folder = mkdtempSync(join(tmpdir(), 'logdrive-databases-'));
    const program = writeProgram(folder, library);
    const file = new DatabaseSync(join(folder, 'app.db'), { timeout: HANG_MS });
    const broker = await testBroker({ listen: true });
    onTestFinished(async () => {
      await broker.stop();
      file.close();
      rmSync(folder, { recursive: true, force: true });
    });
    const client = broker.client();
    await client.admin.createTopic({ name: 'orders', partitions: 1 });
    const sql = async (text: string): Promise<readonly Record<string, unknown>[]> =>
      library.engine === 'sqlite' ? file.prepare(text).all() : (await postgres.pool.query(text)).rows;
    for (const table of ['sales', 'logdrive_cursors']) await sql(`DROP TABLE IF EXISTS ${table}`);
    await sql(SALES!);
    const ids: number[] = [];
    const stored = async () => (await sql('SELECT id FROM sales ORDER BY id')).map(({ id }) => id);
    return {
      folder,
      file,
      sql,
      stored,
      /** Without its key, the table shows a repeated record. */
      async allowRepeats(): Promise<void> {
        await sql('DROP TABLE sales');
        await sql(SALES!.replace(' PRIMARY KEY', ''));
      },
      start: (MISHAP = 'none', timeoutMs = HANG_MS) =>
        new ExampleProcess(program, {
          ...postgres.env,
          PGAPPNAME: 'projection',
          LOGDRIVE_SERVER: broker.url,
          MISHAP,
          TIMEOUT_MS: `${timeoutMs}`,
        }),
      async append(count: number): Promise<void> {
        for (let left = count; left > 0; left--) {
          const id = ids.length;
          ids.push(id);
          await client.topic('orders', json()).append({ value: { id, total: 5 } });
        }
      },
      async expectEachOnce(running: ExampleProcess): Promise<void> {
        const handled = client.admin.whenHandled('sales', { topic: 'orders' }, { timeoutMs: HANG_MS });
        expect(await Promise.race([handled, running.ended]), running.output).toBeUndefined();
        expect(await stored()).toEqual(ids);
      },
    };
  }

  const said = (running: ExampleProcess, text: string, times = 1) =>
    eventually(() => running.output.split(text).length > times, { what: `"${text}" ${times} times` });

  async function expectStop(running: ExampleProcess, text: string): Promise<void> {
    expect(await running.ended, running.output).toEqual([1, null]);
    expect(running.output).toContain(text);
  }

  describe.for(LIBRARIES)('with the example $name', (library) => {
    test('stores each record once through kills', async () => {
      const it = await prepare(library);
      await it.allowRepeats();
      await it.append(25);
      const killed = it.start('kill');
      expect(await killed.ended, killed.output).toEqual([null, 'SIGKILL']);
      expect(await it.stored()).toEqual([]);
      for (const count of [3, 17]) {
        const running = it.start();
        await it.expectEachOnce(running);
        await Promise.all([it.append(40), sleep(count).then(() => running.stop('SIGKILL'))]);
      }
      await it.expectEachOnce(it.start());
    });

    test('counts a batch with a caught constraint error only if its rows commit', async () => {
      const it = await prepare(library);
      await it.append(25);
      const catching = it.start('catch');
      // A failed statement aborts a transaction of PostgreSQL, unless it is in a savepoint.
      if (library.engine === 'sqlite' || library.nesting === 'stores') return await it.expectEachOnce(catching);
      await said(catching, 'failed: The transaction failed after its handler had returned', 2);
      await catching.stop('SIGKILL');
      expect(await it.stored()).toEqual([]);
      await it.expectEachOnce(it.start());
    });

    test(`${library.nesting} with a nested transaction, and loses nothing`, async () => {
      const it = await prepare(library);
      await it.allowRepeats();
      await it.append(25);
      const nesting = it.start('nest');
      if (library.nesting === 'stores') return await it.expectEachOnce(nesting);
      if (library.nesting === 'stops') await expectStop(nesting, 'must not begin a transaction');
      else await said(nesting, 'within a transaction').then(() => nesting.stop('SIGKILL'));
      expect(await it.stored()).toEqual([]);
      await it.expectEachOnce(it.start());
    });

    if (library.engine === 'postgres') {
      test('stores nothing that a callback writes after another one has thrown', async () => {
        const it = await prepare(library);
        await it.allowRepeats();
        await it.append(5);
        const late = it.start('late');
        await said(late, 'late write ended', 2);
        await late.stop('SIGKILL');
        expect(await it.stored()).toEqual([]);
        await it.expectEachOnce(it.start());
      });
    }

    test("waits for a migration's lock, and leaves no sessions behind", async () => {
      const it = await prepare(library);
      await it.allowRepeats();
      await it.sql(CURSORS!);
      const running = it.start('none', 500);
      await it.append(5);
      await it.expectEachOnce(running);
      if (library.engine === 'sqlite') {
        it.file.exec('BEGIN IMMEDIATE; CREATE INDEX totals ON sales (total)');
        await it.append(5);
        await sleep(1_500);
        it.file.exec('COMMIT');
      } else {
        const waiting =
          "SELECT FROM pg_stat_activity WHERE application_name = 'projection' AND wait_event_type = 'Lock'";
        await whileLocked(postgres.pool, 'sales', async () => {
          await it.append(5);
          await said(running, 'failed: A transaction of the projection took over', 3);
          await eventually(async () => (await it.sql(waiting)).length === 0, { what: 'the end of waiting sessions' });
        });
      }
      await it.expectEachOnce(running);
    });

    test('stops if a schema tool drops its cursors, and does not start again', async () => {
      const it = await prepare(library);
      await it.allowRepeats();
      await it.append(5);
      const running = it.start();
      await it.expectEachOnce(running);
      await it.sql('DROP TABLE logdrive_cursors');
      await expectStop(running, GONE);
      await expectStop(it.start(), GONE);
      expect(await it.stored()).toEqual([0, 1, 2, 3, 4]);
    });
  });

  test("continues after drizzle-kit push with the manual's filter, and stops without it", async () => {
    const it = await prepare(LIBRARIES.find(({ name }) => name === 'Drizzle')!);
    async function push(filter: string): Promise<void> {
      const settings = `dialect: 'postgresql', schema: './schema.js', dbCredentials: ${JSON.stringify(postgres.settings)}`;
      writeFileSync(join(it.folder, 'drizzle.config.js'), `export default { ${settings}, ${filter} };`);
      await promisify(execFile)(process.execPath, ['node_modules/drizzle-kit/bin.cjs', 'push', '--force'], {
        cwd: it.folder,
      });
    }
    const running = it.start();
    await it.append(5);
    await it.expectEachOnce(running);
    await push(blocksOf('Migrations')[0]!);
    await it.append(5);
    await it.expectEachOnce(running);
    await push('');
    await expectStop(running, GONE);
  });

  test.for(['search_path = tenant', 'ROLE tenant'])(
    'commits after a handler has sent SET LOCAL %s',
    async (setting) => {
      await using other = await startPostgres();
      await other.pool.query(`CREATE ROLE tenant; CREATE SCHEMA AUTHORIZATION tenant; ${SALES!.replace('sales', 'tenant.sales')};
      GRANT INSERT ON tenant.sales TO tenant`);
      const broker = await testBroker({ listen: true });
      onTestFinished(() => broker.stop());
      const client = broker.client();
      await client.admin.createTopic({ name: 'orders' });
      const orders = client.topic('orders', json<number>());
      await orders.appendBatch([{ value: 1 }, { value: 2 }]);
      const database = postgresDatabase<PostgresClient>(other.pool as never);
      const enter = (db: PostgresClient) => db.query(`SET LOCAL ${setting}`);
      await using projection = orders.project({ group: 'sales', database, setup: enter }, async (records, db) => {
        await enter(db);
        for (const { value } of records) await db.query(`INSERT INTO sales VALUES (${value}, 5)`);
      });
      await Promise.race([
        projection.done,
        client.admin.whenHandled('sales', { topic: 'orders' }, { timeoutMs: HANG_MS }),
      ]);
      expect((await other.pool.query('SELECT id FROM tenant.sales ORDER BY id')).rows).toEqual([{ id: 1 }, { id: 2 }]);
    },
  );

  test('rebuilds all groups of an empty database, and stops beside a table that it may have filled', async () => {
    await using other = await startPostgres();
    await using broker = await testBroker({ listen: true });
    const client = broker.client();
    await client.admin.createTopic({ name: 'orders' });
    const orders = client.topic('orders', json<number>());
    await orders.append({ value: 1 });
    const database = postgresDatabase<PostgresClient>(other.pool as never);
    async function catchUp(group: string): Promise<void> {
      const setup = (db: PostgresClient) =>
        db.query(`CREATE TABLE IF NOT EXISTS app.${group} (id integer); CREATE INDEX ${group}_id ON app.${group} (id)`);
      await using projection = orders.project({ group, database, setup }, async (records, db) => {
        for (const { value } of records) await db.query(`INSERT INTO app.${group} VALUES (${value})`);
      });
      await Promise.race([projection.done, projection.caughtUp()]);
    }
    for (let round = 0; round < 2; round++) {
      await other.pool.query('DROP SCHEMA IF EXISTS app CASCADE; DROP TABLE IF EXISTS logdrive_cursors');
      await other.pool.query('CREATE SCHEMA app');
      await Promise.all(['sales', 'totals'].map(catchUp));
    }
    await other.pool.query('DROP TABLE logdrive_cursors; DROP INDEX app.sales_id');
    await expect(catchUp('sales')).rejects.toThrow(GONE);
    expect((await other.pool.query('TABLE app.sales UNION ALL TABLE app.totals')).rows).toEqual([{ id: 1 }, { id: 1 }]);
  });

  test('keeps its search path on a connection whose path the application has changed', async () => {
    await using other = await startPostgres();
    const database = postgresDatabase(other.pool as never);
    const limit = { timeoutMs: HANG_MS, signal: new AbortController().signal };
    const path = () => database.transaction(async (db) => await database.query(db, 'SHOW search_path'), limit);
    const first = await path();
    await other.pool.query("SET search_path = 'tenant'");
    expect(await path()).toEqual(first);
    expect((await other.pool.query('SHOW search_path')).rows).toEqual([{ search_path: 'tenant' }]);
  });
});
