/**
 * Writes each order to PostgreSQL exactly once, in batches. Run several processes, and stop or kill them as you like.
 *
 * The database stores each partition's position together with the rows, and ignores records before that position. A
 * batch can therefore arrive twice: after a lost response, or from a process that has lost its partition and not noticed.
 * The positions belong to one log, so delete them if you recreate the topic.
 */
import { connect, json } from 'logdrive/client';
import pg from 'pg';

const SCHEMA = `
  SELECT pg_advisory_xact_lock(hashtext('sales'));   -- processes that start together take turns
  CREATE TABLE IF NOT EXISTS sales (order_id bigint NOT NULL, total numeric NOT NULL);
  CREATE TABLE IF NOT EXISTS sales_positions (
    partition integer PRIMARY KEY, next_offset bigint NOT NULL, previous_offset bigint NOT NULL DEFAULT 0)`;

/** One statement is one transaction. It locks the position first, so two writers of a partition take turns. */
const STORE = `
  WITH moved AS (
    INSERT INTO sales_positions AS stored (partition, next_offset) VALUES ($1, $2)
    ON CONFLICT (partition) DO UPDATE
      SET previous_offset = stored.next_offset, next_offset = greatest(stored.next_offset, $2)
    RETURNING previous_offset)
  INSERT INTO sales (order_id, total)
  SELECT id, total FROM moved, json_to_recordset($3) AS record ("offset" bigint, id bigint, total numeric)
  WHERE "offset" >= previous_offset ORDER BY "offset"`;

const pool = new pg.Pool(); // configured by PGHOST, PGUSER, PGDATABASE and so on
pool.on('error', (error) => console.warn(`An idle database connection broke: ${error.message}`));
await pool.query(SCHEMA);

const client = await connect(process.env.LOGDRIVE_SERVER ?? '127.0.0.1:4437');
for (const signal of ['SIGTERM', 'SIGINT']) process.once(signal, () => client.drain({ timeoutMs: 8_000 }));

const sessionMs = Number(process.env.SESSION_MS ?? 30_000); // how long the partitions of a dead process wait
const orders = client.topic('orders', json()).subscribe({ group: 'sales', sessionMs, onGained: seekToStored });

/** The database's positions override the group's, also after a restore. If this throws, the process ends. */
async function seekToStored(partitions) {
  for (const partition of partitions) {
    const { rows } = await pool.query('SELECT next_offset FROM sales_positions WHERE partition = $1', [partition]);
    orders.seek(rows.length === 0 ? 'earliest' : { offset: Number(rows[0].next_offset) }, partition);
  }
}

async function store({ partition, records, nextOffset }) {
  const sales = records.map(({ offset, value }) => ({ offset, id: value.id, total: value.total }));
  const { rowCount } = await pool.query(STORE, [partition, nextOffset, JSON.stringify(sales)]);
  console.log(`partition ${partition}: stored ${rowCount} of ${records.length} orders`);
}

await orders.run(store, { concurrency: 4, maxRecords: 1_000, waitMs: 200 });
await pool.end();
