/**
 * A payment reminder that commits with its order, and is canceled by name when the order is paid.
 */
import { DatabaseSync } from 'node:sqlite';
import { connect } from 'logdrive/client';

const REMIND_AFTER_MS = 30_000;

const database = new DatabaseSync('reminders.db');
database.exec('PRAGMA busy_timeout = 5000');
database.exec('CREATE TABLE IF NOT EXISTS orders (id INTEGER PRIMARY KEY, paid INTEGER)');
database.exec('CREATE TABLE IF NOT EXISTS verdicts (ref TEXT PRIMARY KEY, verdict TEXT)');
const findOrder = (id) => database.prepare('SELECT paid FROM orders WHERE id = ?').get(id);

const client = await connect(process.env.LOGDRIVE_SERVER ?? '127.0.0.1:4437');
const reminders = await client.queue('order-reminders');
const outbox = client.outbox('order-reminders', { check, checkStoresRollback: true });

/** Returns the verdict of a transaction whose process is silent. Without one, it keeps the transaction from committing. */
function check(ref) {
  database.prepare("INSERT OR IGNORE INTO verdicts VALUES (?, 'rollback')").run(ref);
  return database.prepare('SELECT verdict FROM verdicts WHERE ref = ?').get(ref).verdict;
}

async function place(id) {
  const reminder = { topic: reminders, name: `order-${id}`, value: { id }, afterMs: REMIND_AFTER_MS };
  const prepared = await outbox.prepare(reminder);
  database.exec('BEGIN IMMEDIATE');
  try {
    database.prepare("INSERT INTO verdicts VALUES (?, 'commit')").run(prepared.ref);
    database.prepare('INSERT INTO orders VALUES (?, 0)').run(id);
  } catch (error) {
    database.exec('ROLLBACK');
    await prepared.rollback();
    throw error;
  }
  database.exec('COMMIT');
  await prepared.commit();
  console.log(`order ${id} is placed`);
}

async function pay(id) {
  database.prepare('UPDATE orders SET paid = 1 WHERE id = ?').run(id);
  const dropped = await reminders.dropJobs({ name: `order-${id}` });
  console.log(dropped === 0 ? 'there is no reminder to cancel' : 'the reminder is canceled');
}

async function work() {
  const worker = reminders.work(({ value: { id } }) => {
    // The cancellation is not part of the payment's transaction, so a crash can leave a reminder behind.
    if (!findOrder(id).paid) console.log(`please pay for order ${id}`);
  });
  process.once('SIGINT', () => worker.drain());
  await worker.closed;
}

const [command, id] = process.argv.slice(2);
if (command === 'place' && id) await place(id);
else if (command === 'pay' && id) await pay(id);
else if (command === 'work') await work();
else console.error('usage: reminder.mjs place NUMBER | pay NUMBER | work');
await client.drain();
