/**
 * Orders that are in a database and in two topics, or nowhere, whatever ends when. Kill it at any time, and start it again.
 * The module node:sqlite needs Node.js 22.13.
 */
import { randomUUID } from 'node:crypto';
import { DatabaseSync } from 'node:sqlite';
import { connect } from 'logdrive/client';

const database = new DatabaseSync('shop.db');
database.exec('CREATE TABLE IF NOT EXISTS orders (id TEXT PRIMARY KEY, total REAL)');

const client = await connect(process.env.LOGDRIVE_SERVER ?? '127.0.0.1:4437');
const retention = { maxAgeMs: 7 * 86_400_000 };
for (const name of ['shop-orders', 'shop-mails']) await client.admin.ensureTopic({ name, retention });

/** Asked about an order whose process was silent for a minute. */
const check = (id) => (database.prepare('SELECT id FROM orders WHERE id = ?').get(id) ? 'commit' : 'rollback');
const outbox = client.outbox('checkout', { check });

async function place(total) {
  const id = randomUUID();
  const order = { topic: 'shop-orders', key: id, value: JSON.stringify({ id, total }) };
  const mail = { topic: 'shop-mails', key: id, value: `Thank you for order ${id}.` };
  const prepared = await outbox.prepare([order, mail], { ref: id });
  database.prepare('INSERT INTO orders VALUES (?, ?)').run(id, total);
  await prepared.commit();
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
