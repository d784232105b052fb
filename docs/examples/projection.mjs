/**
 * Keeps the balance of each account in SQLite, as a projection of the topic `ledger`. Kill it at any time. To rebuild
 * the table, start another process with a higher VERSION. The module node:sqlite needs Node.js 22.13.
 */
import { DatabaseSync } from 'node:sqlite';
import { connect, json } from 'logdrive/client';

const version = Number(process.env.VERSION ?? 1);
const table = `balances_v${version}`;

const db = new DatabaseSync(process.env.DATABASE ?? 'ledger.db');
db.exec(`
  PRAGMA busy_timeout = 30000;
  PRAGMA journal_mode = WAL;
  CREATE TABLE IF NOT EXISTS ${table} (account TEXT PRIMARY KEY, balance INTEGER, lowest INTEGER);
  CREATE TABLE IF NOT EXISTS ${table}_rejected (partition INTEGER, offset INTEGER, reason TEXT);
  CREATE TABLE IF NOT EXISTS ${table}_positions (partition INTEGER PRIMARY KEY, next INTEGER)`);

function inTransaction(work) {
  db.exec('BEGIN IMMEDIATE');
  try {
    work();
    db.exec('COMMIT');
  } catch (error) {
    db.exec('ROLLBACK');
    throw error;
  }
}

function apply({ key, value, partition, offset }) {
  if (key === undefined || !Number.isSafeInteger(value?.amount)) {
    db.prepare(`INSERT INTO ${table}_rejected VALUES (?, ?, ?)`).run(partition, offset, 'no account or amount');
    return;
  }
  db.prepare(`
    INSERT INTO ${table} VALUES (:key, :amount, :amount)
    ON CONFLICT DO UPDATE SET balance = balance + :amount, lowest = min(lowest, balance + :amount)
  `).run({ key, amount: value.amount });
}

const positionOf = (partition) => db.prepare(`SELECT next FROM ${table}_positions WHERE partition = ?`).get(partition);

/** The rows and the position commit together. Records below the stored position are in the table already. */
function store({ partition, records, nextOffset }) {
  inTransaction(() => {
    const next = positionOf(partition)?.next ?? 0;
    for (const record of records) if (record.offset >= next) apply(record);
    db.prepare(`REPLACE INTO ${table}_positions VALUES (?, ?)`).run(partition, Math.max(next, nextOffset));
  });
}

function seekToStored(partitions) {
  for (const partition of partitions) {
    const stored = positionOf(partition);
    ledger.seek(stored === undefined ? 'earliest' : { offset: stored.next }, partition);
  }
}

/** Queries use the view. A restart of an earlier version must not take it back. */
function switchOver() {
  inTransaction(() => {
    if (db.prepare('PRAGMA user_version').get().user_version > version) return;
    db.exec(`
      DROP VIEW IF EXISTS balances;
      CREATE VIEW balances AS SELECT * FROM ${table};
      PRAGMA user_version = ${version}`);
  });
  console.log(`${table} has caught up`);
}

const client = await connect(process.env.LOGDRIVE_SERVER ?? '127.0.0.1:4437');
for (const signal of ['SIGTERM', 'SIGINT']) process.once(signal, () => client.drain({ timeoutMs: 8_000 }));
await client.admin.ensureTopic({ name: 'ledger', retention: {} });

const ledger = client.topic('ledger', json()).subscribe({
  group: table,
  instance: 'only', // a restarted process takes over immediately
  onGained: seekToStored,
  onUndecodable: 'skip', // a value that is not JSON
});
ledger.caughtUp().then(switchOver, (error) => console.log(`${table} has stopped before it caught up: ${error.code}`));
await ledger.run(store, { reportMessages: true });
db.close();
