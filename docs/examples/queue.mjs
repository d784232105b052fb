/** Handles each order once, until Ctrl-C. Start it several times: each order goes to one of the workers. */
import { connect, Reject } from 'logdrive/client';

const client = await connect(process.env.LOGDRIVE_SERVER ?? '127.0.0.1:4437');
const orders = await client.queue('orders', { backoffMs: [1_000, 60_000] });

async function writeInvoice({ value, deliveries }) {
  if (!(value.total > 0)) throw new Reject('an order needs a total'); // to the topic orders.dead
  if (value.id % 100 === 0 && deliveries === 1) throw new Error('busy'); // tried again after a second
  console.log(`invoice for order ${value.id}, delivery ${deliveries}`);
}

/** For your metrics. Without onFailed, errors are lines on stderr. */
const errors = new Map();
const onFailed = (_job, { message }) => errors.set(message, (errors.get(message) ?? 0) + 1);

const worker = orders.work(writeInvoice, { onFailed });

// Ends what was begun, and returns the rest. After 8 s it interrupts what still runs: Docker waits for 10 s.
for (const signal of ['SIGTERM', 'SIGINT']) process.once(signal, () => client.drain({ timeoutMs: 8_000 }));
await worker.closed;
