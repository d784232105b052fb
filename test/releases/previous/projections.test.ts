/** @compat 0.12.0: its projections store no row for their group, and save their positions without a note. */
import { expect, onTestFinished, test } from 'vitest';
import * as today from '../../../src/client/index.ts';
import { createBroker } from '../../../src/index.ts';
import { eventually } from '../../support/eventually.ts';
import { HAS_POSTGRES, startPostgres } from '../../support/postgres.ts';
import { HANG_MS } from '../../support/real-time.ts';
import { hasReleased, Released } from '../../support/released.ts';

/** The row of 0 shows how often the setup has run. */
const SETUP = 'CREATE TABLE IF NOT EXISTS sales (id integer); INSERT INTO sales VALUES (0)';

test.runIf(hasReleased && HAS_POSTGRES)(
  'a projection is upgraded beside a process of 0.12.0, and goes back',
  async () => {
    const previous = await (await Released.build()).client();
    await using server = await startPostgres();
    const broker = await createBroker({ storage: 'memory', listen: '127.0.0.1:0', log: { level: 'silent' } });
    onTestFinished(() => broker.stop());
    await broker.ready();
    await using client = await today.connect(broker.url!);
    await client.admin.createTopic({ name: 'orders', partitions: 2 });
    async function project({ connect, json, postgres }: typeof today): Promise<today.Client> {
      const own = await connect(broker.url!);
      const database = postgres<today.PostgresClient>(server.pool as never);
      own
        .topic('orders', json<number>())
        .project({ group: 'sales', database, setup: (db) => db.query(SETUP) }, async (records, db) => {
          for (const { value } of records) await db.query(`INSERT INTO sales VALUES (${value})`);
        });
      return own;
    }
    const ids = [0];
    async function expectEachOnce(partitions: number, owners: number): Promise<void> {
      const ownersOf = ({ partitions }: today.GroupInfo) => new Set(partitions.map(({ owner }) => owner));
      await eventually(async () => ownersOf(await client.admin.describeGroup('sales')).size === owners, {
        what: `${owners} owners`,
      });
      for (let partition = 0; partition < partitions; partition++) {
        await client.topic('orders', today.json()).append({ value: ids.push(ids.length) - 1, partition });
      }
      await client.admin.whenHandled('sales', { topic: 'orders' }, { timeoutMs: HANG_MS });
      expect((await server.pool.query('SELECT id FROM sales ORDER BY id')).rows.map(({ id }) => id)).toEqual(ids);
    }

    const old = await project(previous);
    await expectEachOnce(2, 1);
    const upgraded = await project(today);
    await expectEachOnce(2, 2);
    await old.drain();
    await client.admin.setPartitions('orders', 4);
    await expectEachOnce(4, 1);
    await upgraded.drain();
    const reverted = await project(previous);
    await expectEachOnce(4, 1);
    await reverted.drain();
  },
);
