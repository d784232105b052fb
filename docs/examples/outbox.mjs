/**
 * Orders that are in a database and in two topics, or nowhere, whatever ends when. Kill it at any time, and start it again.
 */
import { randomUUID } from 'node:crypto';
import { DatabaseSync } from 'node:sqlite';
import { connect } from 'logdrive/client';

const database = new DatabaseSync('shop.db');
database.exec('PRAGMA busy_timeout = 5000');
database.exec('CREATE TABLE IF NOT EXISTS orders (id TEXT PRIMARY KEY, total REAL)');
database.exec('CREATE TABLE IF NOT EXISTS verdicts (ref TEXT PRIMARY KEY, verdict TEXT)');

const client = await connect(process.env.LOGDRIVE_SERVER ?? '127.0.0.1:4437');
const retention = { maxAgeMs: 7 * 86_400_000 };
for (const name of ['shop-orders', 'shop-mails']) await client.admin.ensureTopic({ name, retention });

/** Returns the verdict of a transaction whose process is silent. Without one, it keeps the transaction from committing. */
function check(ref) {
  database.prepare("INSERT OR IGNORE INTO verdicts VALUES (?, 'rollback')").run(ref);
  return database.prepare('SELECT verdict FROM verdicts WHERE ref = ?').get(ref).verdict;
}

function atomically(work) {
  database.exec('BEGIN IMMEDIATE');
  try {
    work();
    database.exec('COMMIT');
  } catch (error) {
    database.exec('ROLLBACK');
    throw error;
  }
}

const outbox = client.outbox('checkout', { check, checkStoresRollback: true });

async function place(total) {
  const id = randomUUID();
  const order = { topic: 'shop-orders', key: id, value: JSON.stringify({ id, total }) };
  const mail = { topic: 'shop-mails', key: id, value: `Thank you for order ${id}.` };
  await outbox.transaction([order, mail], (ref) => {
    atomically(() => {
      database.prepare("INSERT INTO verdicts VALUES (?, 'commit')").run(ref);
      database.prepare('INSERT INTO orders VALUES (?, ?)').run(id, total);
    });
  });
  console.log(`order ${id} is placed`);
}

let isOver = false;
process.once('SIGINT', () => {
  isOver = true;
});
while (!isOver) {
  await place(9.99);
  await new Promise((resolve) => setTimeout(resolve, 1_000));
}
await client.drain();
