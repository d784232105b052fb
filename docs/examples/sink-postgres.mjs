/**
 * Writes each order to PostgreSQL exactly once, in batches. Run several processes, and stop or kill them as you like.
 * The rows commit together with a cursor, so the sink also repeats what the database has lost in a failover.
 */
import { connect, json, postgres } from 'logdrive/client';
import pg from 'pg';

const INSERT = 'INSERT INTO sales (order_id, total) SELECT * FROM unnest($1::bigint[], $2::numeric[])';

// PGHOST, PGUSER, PGDATABASE and so on name the database. Without a time limit, `pg` waits forever for a silent server.
const pool = new pg.Pool({ connectionTimeoutMillis: 10_000 });
pool.on('error', (error) => console.warn(`An idle database connection broke: ${error.message}`));

const client = await connect(process.env.LOGDRIVE_SERVER ?? '127.0.0.1:4437');
for (const signal of ['SIGTERM', 'SIGINT']) process.once(signal, () => client.drain({ timeoutMs: 8_000 }));

async function store(records, db) {
  const orders = records.filter(({ marker }) => marker === undefined).map(({ value }) => value);
  await db.query(INSERT, [orders.map(({ id }) => id), orders.map(({ total }) => total)]);
  console.log(`partition ${records[0].partition}: storing ${orders.length} orders`);
}

const options = {
  group: 'sales',
  database: postgres(pool),
  setup: (db) => db.query('CREATE TABLE sales (order_id bigint NOT NULL, total numeric NOT NULL)'),
  from: 'earliest', // a new sink does without the orders that retention has removed
  sessionMs: Number(process.env.SESSION_MS ?? 30_000), // how long the partitions of a dead process wait
  timeoutMs: 30_000, // how long a transaction may take, and how long a frozen process keeps its locks
  concurrency: 4,
  waitMs: 200,
};
await client.topic('orders', json()).project(options, store).done;
await pool.end();
