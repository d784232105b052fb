/**
 * Keeps the balance of each account in SQLite, as a projection of the topic `ledger`. Kill it at any time. To rebuild
 * the table, start another process with a higher VERSION.
 */
import { DatabaseSync } from 'node:sqlite';
import { connect, json, sqlite } from 'logdrive/client';

const version = Number(process.env.VERSION ?? 1);
const table = `balances_v${version}`;

const db = new DatabaseSync(process.env.DATABASE ?? 'ledger.db', { timeout: 30_000 });
db.exec('PRAGMA journal_mode = WAL');
const database = sqlite(db);

function setup() {
  db.exec(`
    CREATE TABLE ${table} (account TEXT PRIMARY KEY, balance INTEGER, lowest INTEGER);
    CREATE TABLE ${table}_rejected (partition INTEGER, offset INTEGER, reason TEXT)`);
}

function apply({ key, value, marker, partition, offset }) {
  if (marker === 'delete') {
    db.prepare(`DELETE FROM ${table} WHERE account = ?`).run(key);
  } else if (key === undefined || !Number.isSafeInteger(value?.amount)) {
    db.prepare(`INSERT INTO ${table}_rejected VALUES (?, ?, ?)`).run(partition, offset, 'no account or amount');
  } else {
    db.prepare(`
      INSERT INTO ${table} VALUES (:key, :amount, :amount)
      ON CONFLICT DO UPDATE SET balance = balance + :amount, lowest = min(lowest, balance + :amount)
    `).run({ key, amount: value.amount });
  }
}

/** Queries use the view. A restart of an earlier version must not take it back. */
async function switchOver() {
  await database.transaction(async () => {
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

const options = {
  group: table,
  database,
  setup,
  instance: 'only', // a restarted process takes over immediately
  onUndecodable: 'skip', // a value that is not JSON
  reportMessages: true,
};
const balances = client.topic('ledger', json()).project(options, (records) => records.forEach(apply));
const switched = balances
  .caughtUp()
  .then(switchOver, (error) => console.log(`${table} has stopped before it caught up: ${error.code}`));
await Promise.all([balances.done, switched]);
db.close();
